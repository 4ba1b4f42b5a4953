package emulated

import (
	"bufio"
	"strings"
	"testing"
)

func TestAdvice(t *testing.T) {
	qemu, kernel, redis := missing{"QEMU", packageQEMU}, missing{"a kernel", packageSmallKernel}, missing{"redis-benchmark", "redis-tools"}
	const source = "echo 'deb http://deb.debian.org/debian bookworm-backports main' >/etc/apt/sources.list.d/bookworm-backports.list && apt-get update && "
	const install = "apt-get install --no-install-recommends "
	bookworm := system{apt: true, codename: "bookworm", releases: []string{"bookworm", "bookworm-updates"}, mirror: defaultMirror}
	backports := bookworm
	backports.releases = []string{"bookworm", "bookworm-backports"}
	container := bookworm
	container.fresh = true
	for name, c := range map[string]struct {
		system system
		lacks  []missing
		want   string // the last line
	}{
		"one package":                       {system{apt: true, codename: "trixie"}, []missing{redis}, install + "redis-tools"},
		"all that is missing":               {system{apt: true, codename: "trixie"}, []missing{qemu, kernel, redis}, install + "qemu-system-x86 linux-image-cloud-amd64 redis-tools"},
		"no list of packages yet":           {system{apt: true, codename: "trixie", fresh: true}, []missing{qemu}, "apt-get update && " + install + "qemu-system-x86"},
		"Debian 12":                         {bookworm, []missing{qemu, redis}, source + install + "-t bookworm-backports qemu-system-x86 redis-tools"},
		"Debian 12 without a list":          {container, []missing{qemu}, source + install + "-t bookworm-backports qemu-system-x86"},
		"Debian 12 that has the backports":  {backports, []missing{qemu}, install + "-t bookworm-backports qemu-system-x86"},
		"Debian 12 that has a good QEMU":    {bookworm, []missing{redis}, install + "redis-tools"},
		"a distribution that has no apt":    {system{}, []missing{qemu, redis}, "an emulated host needs QEMU, redis-benchmark: in Debian, the packages qemu-system-x86 redis-tools"},
		"a distribution made from Debian's": {system{apt: true}, []missing{kernel}, install + "linux-image-cloud-amd64"},
	} {
		err := c.system.advise(c.lacks)
		if err == nil {
			t.Errorf("%s: no error", name)
			continue
		}
		lines := strings.Split(err.Error(), "\n")
		if got := lines[len(lines)-1]; got != c.want {
			t.Errorf("%s:\n%s\ninstead of\n%s", name, got, c.want)
		}
		for _, m := range c.lacks {
			if !strings.Contains(lines[0], m.what) {
				t.Errorf("%s: %q does not contain %q", name, lines[0], m.what)
			}
		}
	}
	if err := bookworm.advise(nil); err != nil {
		t.Errorf("nothing is missing, but it reports %v", err)
	}
}

func TestCodename(t *testing.T) {
	for file, want := range map[string]string{
		"ID=debian\nVERSION_CODENAME=bookworm\n":                  "bookworm",
		"VERSION_CODENAME=\"trixie\"\nID='debian'\n":              "trixie",
		"ID=ubuntu\nID_LIKE=debian\nVERSION_CODENAME=noble\n":     "",
		"PRETTY_NAME=\"Debian GNU/Linux forky/sid\"\nID=debian\n": "",
	} {
		if got := codename(bufio.NewScanner(strings.NewReader(file))); got != want {
			t.Errorf("%q: %q, not %q", file, got, want)
		}
	}
}
