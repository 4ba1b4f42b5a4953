// Package supportbundle writes a support bundle: a tar.gz archive with the cluster's status and each member's part
// (cluster/host/support). Whatever cannot be collected is listed in the archive's README.txt, and is no error.
package supportbundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// MaxBytes bounds the files of a bundle before compression.
	MaxBytes = 512 << 20

	requestTimeout = 20 * time.Second
	memberTimeout  = support.Timeout + 20*time.Second
	parallel       = 8 // members queried concurrently
)

// ErrNoMember means that Options.Members names an unknown member.
var ErrNoMember = errors.New("no such member")

// ErrNoGuest means that Options.GuestData names an unknown guest.
var ErrNoGuest = errors.New("no such guest")

// Name returns the name for a bundle written now, without the extension.
func Name() string { return "pollux-support-" + time.Now().UTC().Format("20060102T150405Z") }

// Options selects what to collect.
type Options struct {
	Client  *console.Client
	Version string   // of this binary
	Members []string // empty: all
	// GuestData names the guests whose screens, serial output and general registers are included, in Operator's name.
	GuestData []string
	Operator  string
	// AsViewer removes fields that may hold secrets from an API response.
	AsViewer func(answer any) any
	// Local collects this machine's part without its daemon. It is nil if the client is for another machine.
	Local func(context.Context) (name string, part hostinfo.Support)
	// Extra holds additional local files.
	Extra hostinfo.Support
}

// Result describes a bundle's contents.
type Result struct {
	Members []string `json:"members"` // members with files in the bundle
	Missing []string `json:"missing"`
	// GuestData names the guests whose data is included.
	GuestData []string `json:"guest_data,omitempty"`
}

// archive is a bundle that is being written.
type archive struct {
	mu        sync.Mutex
	tar       *tar.Writer
	root      string
	time      time.Time
	remaining int
	names     map[string]bool
	err       error // the first write error
	Result
}

// Write collects a bundle. root is the directory in the archive.
func Write(ctx context.Context, w io.Writer, root string, o Options) (Result, error) {
	zip := gzip.NewWriter(w)
	a := &archive{tar: tar.NewWriter(zip), root: root, time: time.Now().Truncate(time.Second), remaining: MaxBytes, names: map[string]bool{}}
	a.Result = Result{Members: []string{}, Missing: []string{}}
	asked, cancel := context.WithTimeout(ctx, requestTimeout)
	status, err := o.Client.Status(asked)
	cancel()
	switch {
	case err == nil:
		if err := a.cluster(ctx, o, status); err != nil {
			return a.Result, err
		}
	case o.Local == nil:
		return a.Result, err
	default:
		a.noteMissing("the cluster's status and other members: %v. Run `pollux support-bundle` on another member too", err)
		if len(o.GuestData) > 0 {
			a.noteMissing("guest data: it needs a running daemon")
		}
		name, part := o.Local(ctx)
		a.member(name, part)
	}
	a.part("local", o.Extra)
	slices.Sort(a.Members)
	slices.Sort(a.Missing)
	slices.Sort(a.GuestData)
	a.write("README.txt", a.readme(o.Version))
	return a.Result, errors.Join(a.err, ctx.Err(), a.tar.Close(), zip.Close())
}

func (a *archive) cluster(ctx context.Context, o Options, status *console.ClusterStatus) error {
	members := slices.Clone(status.Members)
	if !slices.ContainsFunc(members, func(m console.Member) bool { return m.Name == status.Host }) { // it is joining, or was removed
		members = append(members, console.Member{Name: status.Host})
	}
	for _, name := range o.Members {
		if !slices.ContainsFunc(members, func(m console.Member) bool { return m.Name == name }) {
			return fmt.Errorf("%w: %q", ErrNoMember, name)
		}
	}
	for _, name := range o.GuestData {
		if !slices.ContainsFunc(status.Guests, func(g console.Guest) bool { return g.Name == name }) {
			return fmt.Errorf("%w: %q", ErrNoGuest, name)
		}
	}
	a.addResponse(o, "cluster/status.json", status, nil)
	var wg sync.WaitGroup
	c := o.Client
	for name, ask := range map[string]func(context.Context) (any, error){
		"alarms":       func(ctx context.Context) (any, error) { return c.Alarms(ctx) },
		"incidents":    func(ctx context.Context) (any, error) { return incidents(ctx, c) },
		"readiness":    func(ctx context.Context) (any, error) { return c.Readiness(ctx) },
		"placement":    func(ctx context.Context) (any, error) { return c.Placement(ctx) },
		"tasks":        func(ctx context.Context) (any, error) { return c.Tasks(ctx, console.TasksQuery{}) },
		"load":         func(ctx context.Context) (any, error) { return c.Load(ctx, "", 60) },
		"certificates": func(ctx context.Context) (any, error) { return c.Certificates(ctx) },
		"fencing":      func(ctx context.Context) (any, error) { return c.Fencing(ctx) },
		"sites":        func(ctx context.Context) (any, error) { return c.Sites(ctx) },
	} {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			answer, err := ask(ctx)
			a.addResponse(o, "cluster/"+name+".json", answer, err)
		})
	}
	slots := make(chan struct{}, parallel)
	for _, m := range members {
		if len(o.Members) == 0 || slices.Contains(o.Members, m.Name) {
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				a.member(m.Name, collect(ctx, o, m, status))
			})
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.GuestData))) {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			a.guestData(ctx, o, name)
		})
	}
	wg.Wait()
	return nil
}

func (a *archive) guestData(ctx context.Context, o Options, guest string) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	part, err := o.Client.SupportGuestData(ctx, guest, console.GuestDataRequest{Operator: o.Operator})
	if err == nil && len(part.Files)+len(part.Missing) == 0 {
		err = errors.New("the guest has no process and no serial output")
	}
	if err != nil {
		a.noteMissing("guest-data/%s: %v", guest, err)
		return
	}
	a.part("guest-data/"+guest, *part)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(part.Files) > 0 {
		a.GuestData = append(a.GuestData, guest)
	}
}

// refilter applies this version's filter to the logs of another version. The filter of 0.4.0 leaves notes in sentences.
func refilter(part hostinfo.Support, version string) hostinfo.Support {
	if slices.Contains(part.Files, hostinfo.SupportFile{Name: "version.txt", Text: version + "\n"}) {
		return part
	}
	for i, f := range part.Files {
		if ext := path.Ext(f.Name); ext == ".log" || ext == ".jsonl" {
			part.Files[i].Text = support.Log([]byte(f.Text))
		}
	}
	return part
}

// collect fetches a member's part. If that fails, it falls back to what older members support, and to other members'
// copies of the event log.
func collect(ctx context.Context, o Options, m console.Member, status *console.ClusterStatus) (part hostinfo.Support) {
	asked, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	whole, err := o.Client.Support(asked, m.Name)
	switch {
	case err == nil:
		return refilter(*whole, o.Version)
	case m.Name == status.Host && o.Local != nil:
		_, part = o.Local(ctx)
		part.Missing = append(part.Missing, "the daemon's recent log: "+err.Error())
		return part
	default:
		part.Missing = []string{fmt.Sprintf("configuration, logs and hardware details: %v. Run `pollux support-bundle` on that member too", err)}
	}
	add := func(name, text string, err error) {
		if err != nil {
			part.Missing = append(part.Missing, name+": "+err.Error())
		}
		if text != "" {
			part.Files = append(part.Files, hostinfo.SupportFile{Name: name, Text: text})
		}
	}
	add("version.txt", m.Version+"\n", nil)
	ctx, cancel = context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var lines []byte
	_, err = o.Client.History(ctx, console.HistoryQuery{Member: m.Name, Limit: support.MaxEvents}, func(line []byte) error {
		lines = append(append(lines, bytes.TrimSpace(line)...), '\n')
		return nil
	}, func(string) {})
	add("events.jsonl", support.Log(lines), err)
	if survey, err := o.Client.Survey(ctx, m.Name, console.SurveyRequest{Brief: true}); err == nil { // otherwise it is unreachable, which is already noted
		text, err := support.Answer(survey)
		add("survey.json", text, err)
	}
	return part
}

func (a *archive) addResponse(o Options, name string, answer any, err error) {
	text := ""
	if err == nil {
		text, err = support.Answer(o.AsViewer(answer))
	}
	if err != nil {
		a.noteMissing("%s: %v", name, err)
		return
	}
	a.add(name, text)
}

func (a *archive) member(name string, part hostinfo.Support) {
	if !config.ValidName(name) { // its configuration could not be read
		name = "local"
	}
	a.part("members/"+name, part)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Members = append(a.Members, name)
}

// fileName matches the file names that a member may use. They must not escape its directory.
var fileName = regexp.MustCompile(`^(guests/)?[a-z0-9][a-z0-9._-]{0,120}$`)

func (a *archive) part(dir string, part hostinfo.Support) {
	const maxEntries = 1000 // files and notes
	remaining := support.MaxMemberBytes
	for _, f := range part.Files[:min(len(part.Files), maxEntries)] {
		if remaining -= len(f.Text); remaining < 0 || !fileName.MatchString(f.Name) {
			a.noteMissing("%s: the file %.80q has an invalid name or is too large", dir, f.Name)
			continue
		}
		if f.Base64 {
			data, err := base64.StdEncoding.DecodeString(f.Text)
			if err != nil {
				a.noteMissing("%s/%s: %v", dir, f.Name, err)
				continue
			}
			f.Text = string(data)
		}
		a.add(dir+"/"+f.Name, f.Text)
	}
	for _, what := range part.Missing[:min(len(part.Missing), maxEntries)] {
		a.noteMissing("%s: %s", dir, what)
	}
}

func (a *archive) noteMissing(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Missing = append(a.Missing, textfmt.Short(support.Scrub(fmt.Sprintf(format, args...)), 500))
}

func (a *archive) add(name, text string) {
	a.mu.Lock()
	fits := len(text) <= a.remaining
	if fits && !a.names[name] {
		a.remaining, a.names[name] = a.remaining-len(text), true
		a.write(name, text)
	}
	a.mu.Unlock()
	if !fits {
		a.noteMissing("%s: a bundle is limited to %d MiB; choose members with --member", name, MaxBytes>>20)
	}
}

func (a *archive) write(name, text string) {
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{Name: a.root + "/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: a.time})
	}
	if a.err == nil {
		_, a.err = io.WriteString(a.tar, text)
	}
}

func (a *archive) readme(version string) string {
	missing := "nothing"
	if len(a.Missing) > 0 {
		missing = strings.Join(a.Missing, "\n  ")
	}
	guestData := "It has no guest data: no screens, serial output or general registers."
	if len(a.GuestData) > 0 {
		guestData = "IT CONTAINS GUEST DATA of " + strings.Join(a.GuestData, ", ") + ", as an administrator requested. guest-data/ has screens, serial output\n" +
			"and general registers, which may show passwords or personal data. Review it before you share the bundle."
	}
	return fmt.Sprintf(`Pollux support bundle, written by version %s at %s
%s

cluster/   status, incidents, alarms and load, as the member that was asked sees them
members/   each member's version, configuration, logs and hardware; in guests/, the state of each guest process
local/     the CPU and KVM profile of the machine that ran the command, if it is a member

These directories have no keys, passwords, tokens, notes, disks or memory. Other texts that could hold
a secret are replaced by %q or "(operators see it)". They do have names, addresses, paths and serial numbers.

Missing:
  %s
`, version, a.time.UTC().Format(time.RFC3339), guestData, support.Withheld, missing)
}
