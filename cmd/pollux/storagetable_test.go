package main

import (
	"io"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
)

func TestStorageTablesAreAligned(t *testing.T) {
	all := console.StorageList{{Host: "a", Name: "bulk", Guests: []hostinfo.GuestStorage{{Guest: "ehr"}}}}
	for _, show := range []func(io.Writer, console.StorageList){showStorage, showStorageByGuest} {
		var out strings.Builder
		if err := writePage(&out, all, func(w io.Writer) { show(w, all) }); err != nil || !strings.Contains(out.String(), "\na     bulk     ") {
			t.Errorf("%v:\n%s", err, &out)
		}
	}
}
