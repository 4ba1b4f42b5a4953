package linux

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/sandbox"
)

func TestWarningsDoNotHideTheError(t *testing.T) {
	for message, want := range map[string]string{"not enough free space": "1): not enough free space", "no bootloader detected": "and import again"} {
		toolOutput := strings.Repeat("GLib-WARNING\n", 50) + "virt-v2v-in-place: error: " + message + "\n\nIf reporting bugs, run"
		if err := explain(&sandbox.Failure{Binary: converter, Code: 1, Stderr: toolOutput}, true); !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: %v", message, err)
		}
	}
}
