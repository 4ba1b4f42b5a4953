package artifacts

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUnsuitableMachinesAreRefused(t *testing.T) {
	for parameters, want := range map[string]string{
		"kvm_intel:nested=Y kvm_intel:ept=Y": "kvm_intel <nil>",
		"kvm_amd:nested=1 kvm_amd:npt=Y":     "kvm_amd <nil>",
		"kvm_amd:nested=0 kvm_amd:npt=Y":     "modprobe kvm_amd nested=1",
		"kvm_intel:nested=Y kvm_intel:ept=N": "modprobe kvm_intel ept=1",
		"kvm_pvm:nested=Y":                   "neither kvm_intel nor kvm_amd",
	} {
		modules := fstest.MapFS{}
		for p := range strings.FieldsSeq(strings.ReplaceAll(parameters, ":", "/parameters/")) {
			file, value, _ := strings.Cut(p, "=")
			modules[file] = &fstest.MapFile{Data: []byte(value + "\n")}
		}
		if got := fmt.Sprintln(nestingModule(modules)); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", parameters, got, want)
		}
	}
}
