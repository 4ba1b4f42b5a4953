package config

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/pollux-ha/pollux/audit/seal"
)

// Events bounds this host's event log.
type Events struct {
	// SegmentBytes is the file size at which the log is rotated.
	SegmentBytes int64 `toml:"segment_bytes"`
	// KeepSegments is how many rotated files are kept. 0 keeps all.
	KeepSegments int `toml:"keep_segments"`
	// WitnessURL is the address of an external witness that cosigns log heads (c2sp.org/tlog-witness), and WitnessKey
	// its public key.
	WitnessURL string `toml:"witness_url"`
	WitnessKey string `toml:"witness_key"`
}

// Default and minimum segment size. A default segment holds a few hundred thousand events.
const (
	DefaultSegmentBytes = 64 << 20
	minSegmentBytes     = 1 << 20
)

func (e Events) withDefaults() Events {
	if e.SegmentBytes == 0 {
		e.SegmentBytes = DefaultSegmentBytes
	}
	return e
}

func (e Events) validate() error {
	var errs []error
	if e.SegmentBytes < minSegmentBytes {
		errs = append(errs, fmt.Errorf("events.segment_bytes = %d: at least %d", e.SegmentBytes, minSegmentBytes))
	}
	if e.KeepSegments < 0 {
		errs = append(errs, fmt.Errorf("events.keep_segments = %d: 0 keeps all of them", e.KeepSegments))
	}
	if e.WitnessURL != "" || e.WitnessKey != "" {
		if u, err := url.Parse(e.WitnessURL); err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" {
			errs = append(errs, errors.New("events.witness_url: specify the URL of the external cosigner, like https://witness.example, without a password"))
		}
		if key, err := seal.ParseKey(e.WitnessKey); err != nil || !key.Outside {
			errs = append(errs, fmt.Errorf("events.witness_key = %q: specify the external cosigner's Ed25519 key as NAME+ID+KEY", e.WitnessKey))
		}
	}
	return errors.Join(errs...)
}
