package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/storage/s3dir"
)

const maxBuckets = 64

// Buckets maps the NAME in a backup target s3:NAME/PREFIX to a bucket.
type Buckets map[string]s3dir.Store

func (b Buckets) validate() error {
	var errs []error
	if len(b) > maxBuckets {
		errs = append(errs, fmt.Errorf("s3: %d buckets, at most %d", len(b), maxBuckets))
	}
	for _, name := range slices.Sorted(maps.Keys(b)) {
		if store, _, err := names.ObjectPath("s3:" + name); err != nil || store != name {
			errs = append(errs, fmt.Errorf("s3.%q: a name has up to 63 lowercase letters, digits and hyphens", name))
		} else if err := b[name].Validate(); err != nil {
			errs = append(errs, fmt.Errorf("s3.%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// Find returns the bucket and the prefix of a target in object storage.
func (b Buckets) Find(target string) (store s3dir.Store, prefix string, err error) {
	name, prefix, err := names.ObjectPath(target)
	store, exists := b[name]
	if err == nil && !exists {
		err = fmt.Errorf("the host's configuration has no section [s3.%s]", name)
	}
	return store, prefix, err
}

// LoadBuckets reads only the sections [s3.NAME] of a configuration file, which need not have others.
func LoadBuckets(path string) (Buckets, error) {
	b, err := textfile.ReadFile(path, MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	var c struct {
		S3 Buckets `toml:"s3"`
	}
	if err = toml.Unmarshal(textfile.Decode(b), &c); err != nil {
		err = explain(err, b)
	}
	if err = cmp.Or(err, c.S3.validate()); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrInvalid, err)
	}
	return c.S3, nil
}
