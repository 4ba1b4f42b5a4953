package consoles

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Who follows a console misses nothing where its file begins anew, and gets no half characters.
func TestBehind(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	at := int64(0)
	next := func(want string) {
		t.Helper()
		text, now, err := readAfter(path, at, 10)
		if at = now; err != nil || text != want {
			t.Errorf("%q, wanted %q: %v", text, want, err)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	next("")
	write(path, "one")
	next("one")
	next("")
	write(path, "onetwo\xe2\x82")
	next("two")
	next("")
	write(path, "onetwo\xe2\x82\xac")
	next("€")
	write(path+".1", "onetwo\xe2\x82\xacthree")
	write(path, "")
	next("three")
	write(path, "four")
	next("four")
	write(path+".1", "four5")
	write(path, "6")
	next("56")
	write(path, "6789abcdefghijklm")
	next("defghijklm") // the newest of it
	write(path, "6789abcdefghijklm\xff\xffx")
	next("\uFFFDx")
}

func TestWhoTypesIsReportedOnce(t *testing.T) {
	typists, now := inputSessions{last: map[[2]string]time.Time{}}, time.Now()
	for i, c := range []struct {
		who    string
		after  time.Duration
		begins bool
	}{{"jane", 0, true}, {"jane", time.Minute, false}, {"joe", time.Minute, true}, {"jane", 10 * time.Minute, false}, {"jane", 21 * time.Minute, true}} {
		if got := typists.isNew(c.who, "g", now.Add(c.after)); got != c.begins {
			t.Errorf("%d: %t", i, got)
		}
		typists.touch(c.who, "g", now.Add(c.after))
	}
}
