package main

import (
	"io"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A terminal gives a line at a time, and is open still when the token has come.
func TestATokenEndsWithItsLine(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go io.WriteString(w, "pollux1.abc\n")
	if b, err := io.ReadAll(oneLine{r}); err != nil || string(b) != "pollux1.abc\n" {
		t.Errorf("%q %v", b, err)
	}
}

func TestASilentGuestIsExplained(t *testing.T) {
	uefi := vmOptions{}
	uefi.firmware.kind = "uefi"
	for want, o := range map[string]vmOptions{"--cmdline console=ttyS0": {cmdline: "quiet"}, "unpacking": {cmdline: "console=ttyS0 quiet"}, "GRUB_CMDLINE_LINUX": uefi} {
		if why := silenceHint(o); !strings.Contains(why, want) {
			t.Errorf("%+v: %s", o, why)
		}
	}
}

// In its first seconds a member knows no voters. That is no loss of the majority.
func TestAMemberThatHasJustJoined(t *testing.T) {
	s := &console.ClusterStatus{Host: "b", Cluster: "c1", Quorum: console.Quorum{Needed: 1}}
	var out strings.Builder
	statusTable(&out, s)
	if text := out.String(); strings.Contains(text, "QUORUM") || !strings.Contains(text, "b is joining") {
		t.Error(text)
	}
	if err := checkStatus(s); exitCode(err) != exitCodes[console.CodeNoQuorum] || strings.Contains(err.Error(), "0 of 0") {
		t.Error(err)
	}
}
