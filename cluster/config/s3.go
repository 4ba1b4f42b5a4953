package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/internal/names"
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
