package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/storage/durable"
)

// Text formats the configuration as a file.
func Text(c config.Config) []byte {
	var b strings.Builder
	line := func(key, value, about string) {
		if value != "" {
			fmt.Fprintf(&b, "# %s\n%s = %s\n", about, key, value)
		}
	}
	text := func(s string) string {
		if s == "" {
			return ""
		}
		return strconv.Quote(s)
	}
	b.WriteString("# Written by `pollux setup`. All keys are explained in the manual, configuration.md. To check it: pollux daemon --check-config\n\n")
	line("name", text(c.Name), "Member name in the cluster.")
	line("cluster_address", text(c.ClusterAddress), "Address for connections from other members (TCP).")
	line("gossip_address", text(c.GossipAddress), "Gossip address (TCP and UDP).")
	line("api_address", text(c.APIAddress), "Web console and API.")
	line("api_name", text(c.APIName), "DNS name that browsers use for this member.")
	line("api_certificate_file", text(c.APICertificateFile), "Your certificate for that name, with its chain. A renewed certificate is loaded without a restart.")
	line("api_key_file", text(c.APIKeyFile), "Private key of that certificate.")
	line("replication_address", text(c.ReplicationAddress), "Address for replication traffic. Its replication_ports must be open between the hosts.")
	if len(c.ReplicationAddresses) > 0 {
		var all []string
		for _, a := range c.ReplicationAddresses {
			all = append(all, strconv.Quote(a))
		}
		line("replication_addresses", "["+strings.Join(all, ", ")+"]", "Addresses of the replication links, in the same order on both hosts.")
	}
	line("state_dir", text(c.StateDir), "Guest disks and the cluster log.")
	if len(c.Bridges) > 0 {
		b.WriteString("\n# Guest network names, mapped to this host's bridges.\n[bridges]\n")
		for _, name := range slices.Sorted(maps.Keys(c.Bridges)) {
			fmt.Fprintf(&b, "%s = %s\n", strconv.Quote(name), strconv.Quote(c.Bridges[name]))
		}
	}
	if c.Fencing.Watchdog != "" {
		b.WriteString("\n[fencing]\n")
		line("watchdog", text(c.Fencing.Watchdog), "Resets this host if it hangs while a guest with a second host runs here.")
	}
	return []byte(b.String())
}

// ErrExists means that a configuration already exists.
var ErrExists = errors.New("a configuration file already exists")

// Write creates the file and its directory. It returns ErrExists if the file already has settings.
func Write(path string, text []byte) error {
	set, err := IsSet(path)
	if err != nil {
		return err
	}
	if set {
		return fmt.Errorf("%w: %s", ErrExists, path)
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := durable.WriteFile(path, text, 0o644); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	return nil
}

// IsSet reports whether the file exists and has any setting. A file with only comments, as packages install it, does
// not count.
func IsSet(path string) (bool, error) {
	b, err := textfile.ReadFile(path, config.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the configuration: %w", err)
	}
	for line := range bytes.Lines(b) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return true, nil
		}
	}
	return false, nil
}
