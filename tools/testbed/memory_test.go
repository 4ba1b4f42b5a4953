package testbed

import (
	"maps"
	"os"
	"testing"
)

func TestParseMemory(t *testing.T) {
	const smaps = `00400000-01e00000 r-xp 00000000 00:02 1234                               /usr/bin/a program
Size:              26624 kB
Rss:               12000 kB
Pss:                3000 kB
VmFlags: rd ex mr mw me
c000000000-c004000000 rw-p 00000000 00:00 0
Rss:               65536 kB
7f0000000000-7f0008000000 rw-s 00000000 00:01 5                          /memfd:pollux-guest-ram (deleted)
Rss:              131072 kB
7f0009000000-7f0009001000 rw-p 00000000 00:00 0
Rss:                   4 kB
`
	got, err := parseMemory([]byte(smaps))
	want := Memory{"/usr/bin/a program": 12000 << 10, "": 65540 << 10, "/memfd:pollux-guest-ram": 128 << 20}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []string{"", "Rss: 5 kB\n", "00400000-01e00000 r-xp 00000000 00:02 1234 /a\nRss: much kB\n"} {
		if got, err := parseMemory([]byte(bad)); err == nil {
			t.Errorf("%q: %v", bad, got)
		}
	}
	own, err := Process{PID: os.Getpid()}.Memory()
	if err != nil || own[""] == 0 {
		t.Errorf("this process: %v, %v", own, err)
	}
}
