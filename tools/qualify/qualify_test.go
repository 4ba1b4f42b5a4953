package qualify

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

var (
	began  = time.Date(2026, 3, 4, 9, 0, 0, 0, time.UTC)
	ended  = began.Add(7 * time.Minute)
	kernel = Question{ID: "kernel.version", Area: "Kernel", Title: "Linux"}
	disk   = Question{ID: "disk.flush", Area: "Disks", Title: "Flush of /var/lib/pollux"}
)

func of(checks ...Check) *Report {
	r := New("1.2", "ann", began)
	r.AddMachine(Machine{Name: "a", Product: "R740", MemoryBytes: 64 << 30})
	r.Add(checks...)
	r.Finish(ended)
	return r
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		checks  []Check
		want    Verdict
		summary string
	}{
		{nil, Incomplete, "it is not yet known whether a is qualified: 0 required checks not run"},
		{[]Check{kernel.Passed("6.1")}, Fit, "a is qualified: 1 check passed"},
		{[]Check{kernel.Passed("6.1"), disk.Warning("slow", "Look.")}, Fit, "a is qualified: 1 check passed, 1 warning"},
		{[]Check{kernel.Passed("6.1"), disk.Skipped("there is none")}, Fit, "a is qualified: 1 check passed"},
		{[]Check{kernel.Passed("6.1"), disk.NotDone("no right", "Run it as root.")}, Incomplete, "it is not yet known whether a is qualified: 1 required check not run"},
		{[]Check{kernel.Failed("4.4", "Update."), disk.NotDone("no right", "Run it as root.")}, Unfit, "a is not qualified: 1 check failed, 1 required check not run"},
	} {
		r := of(c.checks...)
		if r.Verdict != c.want || r.Summary != c.summary {
			t.Errorf("%v: %s, %q; want %s, %q", c.checks, r.Verdict, r.Summary, c.want, c.summary)
		}
	}
}

func TestFigureKeepsToItsTarget(t *testing.T) {
	v := func(f float64) *float64 { return &f }
	for _, c := range []struct {
		f    Figure
		want bool
	}{
		{Figure{Value: 5}, true},
		{Figure{Value: 5, Target: v(5)}, true},
		{Figure{Value: 5, Target: v(4)}, false},
		{Figure{Value: 5, Target: v(4), AtLeast: true}, true},
		{Figure{Value: 5, Baseline: v(10), Ratio: v(0.5), Target: v(1.3)}, true},
		{Figure{Value: 1, Baseline: v(10), Ratio: v(0.1), Target: v(0.9), AtLeast: true}, false},
	} {
		if c.f.MeetsTarget() != c.want {
			t.Errorf("%v: reached is %v", c.f, !c.want)
		}
	}
}

func TestTable(t *testing.T) {
	worst, target := 21.5, 10.0
	r := of(
		kernel.Passed("6.12.41"),
		disk.Failed("a flush takes 12 ms, so that every decision of the cluster and every change of a guest's state waits", "Put state_dir on an SSD.").
			With(Figure{Name: "flush", Unit: "ms", Value: 12.04, Worst: &worst, Samples: 200, Target: &target}),
	)
	var b bytes.Buffer
	r.WriteTable(&b, 80)
	const want = `Kernel
  passed   Linux                     6.12.41

Disks
  FAILED   Flush of /var/lib/pollux  a flush takes 12 ms, so that every decision
                                     of the cluster and every change of a
                                     guest's state waits
                                     flush: 12 ms, worst 21.5 (200 samples);
                                     target at most 10

What to do
   1. Flush of /var/lib/pollux (failed, disk.flush): Put state_dir on an SSD.

Result: a is not qualified: 1 check failed.
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
}

// What comes from firmware, files and people must do nothing to a terminal, nor to a page.
func TestHostileTexts(t *testing.T) {
	const evil = "<script>alert(1)</script>\x1b[2J\r\n\u202e\xff\"'&"
	q := Question{ID: evil, Area: evil, Title: evil, Machine: evil}
	r := New(evil, evil, began)
	r.AddMachine(Machine{Name: evil, Vendor: evil, Product: evil, Serial: evil, Firmware: evil, Processor: evil, Kernel: evil, OperatingSystem: evil, Version: evil})
	r.AddMachine(Machine{Name: "b"})
	r.Add(q.Failed(evil, evil).With(Figure{Name: evil, Unit: evil}), q.Passed(strings.Repeat("x", 1<<20)))
	r.Finish(ended)

	var table, page bytes.Buffer
	r.WriteTable(&table, 0)
	if err := r.WritePage(&page); err != nil {
		t.Fatal(err)
	}
	document, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"table": table.Bytes(), "page": page.Bytes(), "JSON": document} {
		if i := bytes.IndexAny(b, "\x1b\r\u202e\ufffd"); i >= 0 {
			t.Errorf("%s: a character that does something, at %q", name, b[max(0, i-20):i+10])
		}
		if len(b) > 100_000 {
			t.Errorf("%s: %d bytes", name, len(b))
		}
	}
	if s := page.String(); strings.Contains(s, "<script") || !strings.Contains(s, "&lt;script&gt;alert(1)&lt;/script&gt;") {
		t.Error("the page has a text that is not escaped")
	}
}

func TestPage(t *testing.T) {
	var b bytes.Buffer
	r := of(kernel.Passed("6.12.41"), disk.NotDone("it can't be written", "Run it as root."))
	if err := r.WritePage(&b); err != nil {
		t.Fatal(err)
	}
	s := b.String()
	for _, want := range []string{
		"<b>incomplete</b>", "<td>ann</td>", "2026-03-04 09:07:00 UTC", "Pollux 1.2", "<td>R740</td>", "<td>64 GiB</td>",
		`<td class="open">not run</td>`, "Run it as root.", "kernel.version",
	} {
		if !strings.Contains(s, want) {
			t.Errorf("the page does not contain %q", want)
		}
	}
	// It is kept for years and read without a network.
	for _, other := range []string{"http:", "https:", "src=", "href=", "url(", "@import"} {
		if strings.Contains(s, other) {
			t.Errorf("the page needs something beside it: %s", other)
		}
	}
}

func TestAccept(t *testing.T) {
	vital := Question{ID: "kvm.device", Area: "KVM", Title: "/dev/kvm"}
	r := New("1.2", "ann", began)
	r.Add(kernel.Passed("6.1"), disk.Failed("slow", "Look."), vital.Failed("there is none", "Look.").Vital())
	for id, want := range map[string]bool{"disk.flush": true, "kernel.version": true, "kvm.device": false, "disk.flash": false} {
		if r.Accept(id, "we know\x1b") != want {
			t.Errorf("%s: accepted is %v", id, !want)
		}
	}
	r.Finish(ended)
	if c := r.Checks[1]; c.Result != Warning || c.Accepted != `we know\x1b` || r.Checks[0].Accepted != "" || r.Verdict != Unfit || len(r.todo()) != 1 {
		t.Errorf("%s, %+v", r.Verdict, r.Checks)
	}
}
