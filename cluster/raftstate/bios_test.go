package raftstate

import (
	"strings"
	"testing"
)

func TestBIOSSpec(t *testing.T) {
	for wantText, change := range map[string]func(*Spec){
		"":                             func(s *Spec) { s.Disks[1].LogicalBlock, s.Screen = 4096, true },
		"logical blocks of 512":        func(s *Spec) { s.Disks[0].LogicalBlock = 4096 },
		"Secure Boot and a TPM":        func(s *Spec) { s.Trust.TPM = true },
		`use "uefi" or "bios"`:         func(s *Spec) { s.Firmware = "seabios" },
		"kernel and firmware are both": func(s *Spec) { s.Kernel = "/vmlinuz" },
	} {
		s := Spec{Hosts: []string{"a"}, Firmware: FirmwareBIOS, MemoryBytes: 1 << 30, CPUs: 1, Disks: []DiskSpec{{SizeBytes: 1 << 30}, {SizeBytes: 1 << 30}}}
		change(&s)
		if err := s.Validate(); (err == nil) != (wantText == "") || err != nil && !strings.Contains(err.Error(), wantText) {
			t.Errorf("want %q: %v", wantText, err)
		}
	}
}
