package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/smbios"
)

// identityFlags adds the flags for a guest's SMBIOS identity.
func identityFlags(f *pflag.FlagSet, i *raftstate.Identity) {
	f.Var((*uuidOption)(&i.UUID), "uuid", "SMBIOS UUID (default: a stable UUID for this guest)")
	f.Var((*identityOption)(i), "smbios", "set an SMBIOS field, NAME=TEXT, e.g. serial=ABC123; repeatable")
}

// uuidOption is the flag value for raftstate.Identity.UUID.
type uuidOption string

func (u *uuidOption) Type() string   { return "uuid" }
func (u *uuidOption) String() string { return string(*u) }

func (u *uuidOption) Set(v string) error {
	*u = uuidOption(strings.ToLower(v))
	return raftstate.CheckUUID(v)
}

// identityOption is a repeatable flag value that sets one string of a raftstate.Identity.
type identityOption raftstate.Identity

func (i *identityOption) Type() string { return "name=text" }

func (i *identityOption) String() string {
	var set []string
	for _, t := range (*raftstate.Identity)(i).Fields() {
		if *t.Text != "" {
			set = append(set, t.Name+"="+*t.Text)
		}
	}
	return strings.Join(set, ", ")
}

func (i *identityOption) Set(v string) error {
	name, text, ok := strings.Cut(v, "=")
	if !ok {
		return fmt.Errorf("expected NAME=TEXT, such as serial=ABC123")
	}
	return (*raftstate.Identity)(i).Set(name, text)
}

// identityOf returns the SMBIOS identity for "vm run". The default UUID is derived from the path of the first disk or
// the kernel, so it is stable across runs.
func (o vmOptions) identityOf() smbios.Identity {
	i := smbios.Identity(o.identity)
	if i.UUID == "" {
		from := o.kernel
		if len(o.disks) > 0 {
			from, _, _ = strings.Cut(o.disks[0], ",")
		}
		path, err := filepath.Abs(from)
		if err != nil {
			path = from
		}
		i.UUID = smbios.Derive(cmp.Or(path, "pollux vm run")).String()
	}
	return i
}
