package ipc

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Members and processes of other versions read these keys. encoding/json silently drops one that two embedded structs share.
func TestStatusKeepsItsKeys(t *testing.T) {
	want := strings.Fields(`
		addresses,omitempty ahead,omitempty ahead_full,omitempty backup,omitempty balloon,omitempty confinement,omitempty detail,omitempty dirty_bytes
		dirty_pages disk_damage,omitempty disk_diverged_bytes,omitempty disk_resent_bytes,omitempty disk_scrubbed_bytes,omitempty
		diverged,omitempty dump,omitempty epoch_acked epoch_captured epoch_durable epochs export,omitempty facts,omitzero filled,omitempty frames_held
		frames_released freeze,omitempty guest heals,omitempty histograms,omitempty kept,omitempty lacked_room,omitempty links,omitempty
		lockstep,omitempty log_trouble,omitempty memory,omitempty mode no_room,omitempty off,omitempty party plugging,omitempty
		recent_backups,omitempty resent,omitempty role sandbox_gaps,omitempty scribe_gone,omitempty scrubbed,omitempty second_copy,omitempty sent,omitzero
		slow_disk_ms,omitempty suspect_disks,omitempty switch_frames,omitempty sync,omitempty sync_done_bytes sync_total_bytes term
		timings_us,omitempty traffic,omitempty unchanged_since_term,omitempty vlans,omitempty wire_bytes`)
	var got []string
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Status]()) {
		if tag := f.Tag.Get("json"); f.IsExported() && tag != "-" {
			got = append(got, tag)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}
