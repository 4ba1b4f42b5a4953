package config

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/internal/names"
)

// invalidBridges warns of bridge mappings with invalid names. The host still starts, because its guests may not need
// them.
func (c *Config) invalidBridges() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Bridges)) {
		if err := names.Network(name); err != nil {
			warnings = append(warnings, fmt.Sprintf("bridges: no new guest can use this: %v", err))
		}
		if err := names.Interface(c.Bridges[name]); err != nil {
			warnings = append(warnings, fmt.Sprintf("bridges: no guest can use this: %v", err))
		}
	}
	return warnings
}
