package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/internal/names"
)

// Drills configures what drills may run on this host.
type Drills struct {
	// Commands maps probe names to command lines. They run as the daemon's user, so they cannot be set through the API.
	Commands map[string][]string `toml:"commands,omitempty"`
}

func (d Drills) validate() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(d.Commands)) {
		if err := names.Probe(name); err != nil {
			errs = append(errs, fmt.Errorf("drills.commands: %w", err))
		} else if argv := d.Commands[name]; len(argv) == 0 || !filepath.IsAbs(argv[0]) {
			errs = append(errs, fmt.Errorf(`drills.commands.%s: specify the absolute path of a program and its arguments, like ["/usr/bin/pg_isready", "-h", "10.0.0.5"]`, name))
		}
	}
	return errors.Join(errs...)
}
