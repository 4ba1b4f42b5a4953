package library

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/images"
)

func TestImporterIsNotTrusted(t *testing.T) {
	for _, c := range []struct {
		script, want string
		limit        time.Duration
	}{
		{`echo '{"plan":{"spec":{"cpus":1}}}'`, "<nil>", time.Minute},
		{`echo '{"plan":{"spec":{"kernel":"/key"}}}'`, "names a file of the host", time.Minute},
		{`echo '{"plan":{"spec":{"initrd":"/key"}}}'`, "names a file of the host", time.Minute},
		{`echo '{"plan":{"spec":{"cdrom":{"second":{"medium":"/key"}}}}}'`, "names a file of the host", time.Minute},
		{`echo '{"plan":{}}'; echo '{{"error":"hidden"}'`, "without a result", time.Minute},
		{`echo '{"plan":{}}'; exec cat /dev/zero`, "without a result", time.Minute},
		{`exec sleep 3600`, "timed out after", 100 * time.Millisecond},
	} {
		cfg := &config.Config{StateDir: t.TempDir(), Program: []string{"sh", "-c", c.script}}
		m := &Import{l: New(Deps{Config: cfg}), image: images.Image{Name: "x.raw", SHA256: strings.Repeat("0", 64)}}
		if err := errors.Join(os.MkdirAll(cfg.LibraryDir(), 0o700), os.WriteFile(m.l.store.Path(m.image.SHA256), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if _, err := m.run(t.Context(), "", c.limit, func(images.ImportReport) {}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.script, err, c.want)
		}
	}
}
