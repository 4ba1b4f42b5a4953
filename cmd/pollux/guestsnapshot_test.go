package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
)

func TestASnapshotWithoutExpiry(t *testing.T) {
	var out strings.Builder
	cmd := &cobra.Command{}
	cmd.SetOut(&out)
	must((&app{}).writeSnapshots(cmd, &console.Snapshots{Snapshots: make([]console.Snapshot, 1)}))
	if !strings.Contains(out.String(), "no expiry") {
		t.Error(&out)
	}
}
