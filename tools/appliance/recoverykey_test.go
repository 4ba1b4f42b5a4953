package appliance

import (
	"bufio"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

var shownKey = regexp.MustCompile(`(\d{6}-){7}\d{6}`)

// copyist types lines, with the first recovery key on the screen in place of KEY.
type copyist struct {
	screen strings.Builder
	lines  []string
}

func (c *copyist) Read(b []byte) (int, error) {
	if len(c.lines) == 0 {
		return 0, io.EOF
	}
	line := strings.ReplaceAll(c.lines[0], "KEY", shownKey.FindString(c.screen.String()))
	c.lines = c.lines[1:]
	return copy(b, line+"\n"), nil
}

func TestRecoveryKeyMustBeTypedBack(t *testing.T) {
	const questions = "witness\nw\nsda\n\n\ndhcp\n\n\n\n\n\ntpm\n"
	for typed, installs := range map[string]bool{"\n\nsda": false, "\nKEY0\n\nKEY\nsda": true, "\nKEY\nback\n" + questions + "sda": true} {
		b, c := &bench{}, &copyist{lines: strings.Split(questions+typed, "\n")}
		in := &Installer{Hardware: b, In: bufio.NewReader(c), Out: &c.screen, Secret: func() (string, error) { return "a dozen letters", nil }}
		err := in.Run(t.Context())
		key := shownKey.FindString(c.screen.String())
		formatted := slices.ContainsFunc(b.done, func(s installplan.Step) bool { return slices.Contains(s.Command, "luksFormat") && s.Input == key })
		if key == "" || (err == nil) != installs || formatted != installs || !installs && len(b.done) > 0 {
			t.Errorf("%q: %v after %d steps\n%q", typed, err, len(b.done), &c.screen)
		}
	}
}

func TestRecoveryKeyOfAFileStaysSecret(t *testing.T) {
	key := newRecoveryKey()
	b := &bench{file: fileOfOne + "encryption = 'tpm'\nrecovery_key = '" + key + "'\n"}
	shown, err := b.run(t, "")
	for _, s := range b.done {
		if shown += strings.Join(s.Command, " ") + "\n"; s.File != nil {
			shown += s.File.Text
		}
	}
	if err != nil || strings.Contains(shown, key) || !regexp.MustCompile(`mkfs.xfs .* /dev/mapper/pollux\n`).MatchString(shown) || b.wrote("/etc/crypttab") == "" {
		t.Errorf("%v\n%s", err, shown)
	}
}
