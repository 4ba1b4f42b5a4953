package sensors

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/storage/hostfile/hostfiletest"
)

func TestALackOfDescriptorsIsNamed(t *testing.T) {
	if text := Descriptors(); text != "" {
		t.Errorf("with descriptors: %s", text)
	}
	var text string
	hostfiletest.WithoutDescriptors(t, func() { text = Descriptors() })
	if !strings.Contains(text, "no file descriptor is left") || !strings.Contains(text, "LimitNOFILE") {
		t.Errorf("without: %q", text)
	}
}
