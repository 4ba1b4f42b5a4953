package archive

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/textfile"
)

// Trust holds the auditor's own inputs.
type Trust struct {
	// Keys are the keys that the auditor has recorded. If there are none the archive's own are used, which proves only
	// its internal consistency.
	Keys []seal.Key
	// For is the label that the auditor has requested for the archive. "" accepts any.
	For string
	// Heads are heads that left the cluster earlier. The archive must continue them.
	Heads []seal.Point
}

// Report describes what an archive proves.
type Report struct {
	For string    `json:"for"`
	At  time.Time `json:"at"` // when it was requested, by the slowest clock among the confirming members
	By  string    `json:"by"` // the member that has packed it
	// Confirmed lists the members whose logs record the auditor's label.
	Confirmed []string `json:"confirmed"`
	// Keys are the keys that it was verified with. KeysGiven is false if they are the archive's own.
	Keys      []string    `json:"keys"`
	KeysGiven bool        `json:"keys_given"`
	Logs      []LogReport `json:"logs"`
	// Notes are findings that the auditor should ask about. They are proven too.
	Notes []string `json:"notes"`

	open func(name string) (fs.File, error)
}

// LogReport is one log whose key is trusted.
type LogReport struct {
	Log     string `json:"log"` // its directory
	Member  string `json:"member"`
	Kind    string `json:"kind"`
	Records int64  `json:"records"`
	// Current is true if its member has confirmed the archive, and was writing this log then.
	Current bool `json:"current"`
	// Cosigned is the number of records that the Cosigners have signed. Since and Until are the times of the first and
	// last cosignature.
	Cosigned  int64     `json:"cosigned"`
	Cosigners []string  `json:"cosigners"`
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"`
}

// maxSmallFileBytes bounds the files that are read whole. It fits an hourly head for fifty years.
const maxSmallFileBytes = 256 << 20

// Verify checks an archive. An error means that it proves nothing.
func Verify(files fs.FS, t Trust) (*Report, error) {
	return VerifyWithProgress(files, t, nil)
}

// VerifyWithProgress is like Verify, for a caller that shows progress or may cancel. progress also covers later reads
// of the report's records.
func VerifyWithProgress(files fs.FS, t Trust, progress Progress) (*Report, error) {
	v := &verifier{files: files, progress: progress, logs: map[seal.Name]*verifiedLog{}}
	v.r = &Report{open: v.open, KeysGiven: len(t.Keys) > 0, Notes: []string{}}
	if err := v.readManifest(); err != nil {
		return nil, err
	}
	for _, name := range v.listed {
		if dir, file := path.Split(name); file == seal.RecordsFile {
			l, err := v.readLog(path.Clean(dir))
			if err != nil {
				return nil, fmt.Errorf("%s: %w", path.Clean(dir), err)
			}
			v.logs[l.name], v.order = l, append(v.order, l)
		}
	}
	if err := v.deriveTrust(t.Keys); err != nil {
		return nil, err
	}
	if err := v.checkConfirmations(t); err != nil {
		return nil, err
	}
	v.describe()
	return v.r, v.noteExtraFiles()
}

type verifier struct {
	files    fs.FS
	progress Progress
	r        *Report
	id       string
	packer   seal.Key
	listed   []string
	keys     []seal.Key
	trusted  map[seal.Key]bool
	logs     map[seal.Name]*verifiedLog
	order    []*verifiedLog
}

func (v *verifier) note(format string, a ...any) {
	v.r.Notes = append(v.r.Notes, fmt.Sprintf(format, a...))
}

// open opens a regular file. Anything else is refused, because a pipe would never end.
func (v *verifier) open(name string) (fs.File, error) {
	info, err := fs.Stat(v.files, name)
	if err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("the file %s is missing, or can't be read", name)
	}
	f, err := v.files.Open(name)
	if err != nil {
		return nil, err
	}
	return &meteredFile{File: f, progress: v.progress, step: "reading " + name, size: info.Size()}, nil
}

func (v *verifier) read(name string) ([]byte, error) {
	f, err := v.open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSmallFileBytes+1))
	if len(b) > maxSmallFileBytes {
		return nil, fmt.Errorf("%s has more than %d MiB", name, maxSmallFileBytes>>20)
	}
	return b, err
}

func (v *verifier) readManifest() error {
	text, err := v.read(keysFile)
	if err == nil {
		v.keys, err = ParseKeys(text)
	}
	if err == nil {
		text, err = v.read(manifestFile)
	}
	if err != nil {
		return err
	}
	m, err := seal.ParseSigned(text)
	signer := slices.IndexFunc(v.keys, func(k seal.Key) bool { return k.HasSigned(m) })
	lines := strings.Split(strings.TrimSuffix(m.Text, "\n"), "\n")
	if err != nil || signer < 0 || len(m.Sigs) != 1 || len(lines) < 2 {
		return errors.New("the manifest was changed, or the key that has signed it")
	}
	if lines[0] != manifestHead {
		return errors.New("the archive is of a later version: use the verify.py of that version")
	}
	v.id, v.packer = lines[1], v.keys[signer]
	for _, line := range lines[2:] {
		sum, name, _ := strings.Cut(line, "  ")
		f, err := v.open(name)
		if err != nil {
			return err
		}
		h := sha256.New()
		_, err = io.Copy(h, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		if hex.EncodeToString(h.Sum(nil)) != sum {
			return fmt.Errorf("%s was changed after the archive was made%s", name, v.locateChange(name))
		}
		v.listed = append(v.listed, name)
	}
	return nil
}

// locateChange returns a message suffix that locates the change in a modified file, or "".
func (v *verifier) locateChange(name string) string {
	f, err := v.open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	var c chain
	for record, err := range seal.Records(f) {
		if err == nil && strings.Contains(name, "."+string(seal.Events)+".") && path.Base(name) == seal.RecordsFile {
			if c.next(record); c.firstBad > 0 {
				return fmt.Sprintf(": look at line %d. If the archive was copied as text, copy it again as it is", c.firstBad)
			}
		}
	}
	return ""
}

// deriveTrust extends the auditor's keys by each key that two members with trusted keys have named. One member alone
// could invent its own cosigners.
func (v *verifier) deriveTrust(given []seal.Key) error {
	if len(given) == 0 {
		given = v.keys
	}
	v.trusted = map[seal.Key]bool{}
	for _, k := range given {
		v.trusted[k], v.r.Keys = true, append(v.r.Keys, k.String())
		if v.r.KeysGiven && !k.Outside && !slices.ContainsFunc(v.order, func(l *verifiedLog) bool { return l.key == k && l.name.Kind == seal.Events }) {
			return fmt.Errorf("it has no event log that is signed with your key of %s", k.Name)
		}
	}
	for before := 0; before < len(v.trusted); {
		before = len(v.trusted)
		namers := map[seal.Key]string{}
		for _, l := range v.order {
			for _, e := range l.seals {
				k, err := seal.ParseKey(e.Detail.Key)
				if !v.trusted[l.key] || e.Detail.What != seal.KeyPresented || err != nil || k.Outside {
					continue
				}
				if first, named := namers[k]; !named {
					namers[k] = l.key.Name
				} else if first != l.key.Name {
					v.trusted[k] = true
				}
			}
		}
	}
	if v.r.By = v.packer.Member(); !v.trusted[v.packer] {
		return fmt.Errorf("it was packed by %s with a key that is not one of yours, and that no two members have named", v.r.By)
	}
	return nil
}

// checkConfirmations checks the archive against the heads that the members logged when it was requested, and against
// the auditor's own heads.
func (v *verifier) checkConfirmations(t Trust) error {
	claims := map[seal.Point][]string{} // to the members that claim them
	for _, p := range t.Heads {
		claims[p] = []string{""}
	}
	for _, l := range v.order {
		for _, e := range l.confirms {
			if !v.trusted[l.key] {
				continue
			}
			if len(v.r.Confirmed) > 0 && e.Detail.For != v.r.For || t.For != "" && e.Detail.For != t.For {
				return fmt.Errorf("%s has confirmed it for another purpose: %q", l.name.Member, e.Detail.For)
			}
			if v.r.For = e.Detail.For; v.r.At.IsZero() || e.Time.Before(v.r.At) {
				v.r.At = e.Time
			}
			if !slices.Contains(v.r.Confirmed, l.name.Member) {
				v.r.Confirmed = append(v.r.Confirmed, l.name.Member)
			}
			for _, text := range e.Detail.Heads {
				if p, err := seal.ParsePoint(text); err == nil {
					claims[p] = append(claims[p], l.name.Member)
				}
			}
		}
	}
	if len(v.r.Confirmed) < 2 {
		return errors.New("no second member has confirmed it, so it relies on one member alone: have another one made while two members are there")
	}
	points := slices.SortedFunc(maps.Keys(claims), func(a, b seal.Point) int { return strings.Compare(a.String(), b.String()) })
	for _, l := range v.order {
		if err := v.readRoots(l, points); err != nil {
			return err
		}
	}
	for _, p := range points {
		l := v.logs[p.Log]
		if l != nil && l.has[p] {
			continue
		}
		who := claims[p][0] + " holds"
		if claims[p][0] == "" {
			who = "a head of yours has"
		}
		// An owner that has signed two versions has had to abandon the log. An archive has one of them, which another
		// member must hold as well.
		if l == nil || v.logs[p.Log.Next()] == nil || claims[p][0] == "" || !slices.ContainsFunc(claims[l.end], func(m string) bool { return m != p.Log.Member }) {
			return fmt.Errorf("%s %d records of %s, and the archive has fewer or others", who, p.Size, p.Log.Dir())
		}
		v.note("%s other records of %s than this archive has: ask for an archive from there, too", who, p.Log.Dir())
	}
	return nil
}

func (v *verifier) describe() {
	for _, l := range v.order {
		dir := l.name.Dir()
		if !v.trusted[l.key] {
			v.note("%s is not proven: its key is not one of yours, and no two members have named it", dir)
			continue
		}
		r := LogReport{Log: dir, Member: l.name.Member, Kind: string(l.name.Kind), Records: l.end.Size, Cosigners: []string{}}
		r.Current = v.logs[l.name.Next()] == nil && slices.ContainsFunc(v.order, func(o *verifiedLog) bool { return o.key == l.key && len(o.confirms) > 0 })
		for _, h := range l.heads {
			for _, c := range h.cosigners {
				if !v.trusted[c.Key] {
					continue
				}
				r.Cosigners = append(r.Cosigners, cmp.Or(c.Key.Member(), c.Key.Name))
				if r.Since.IsZero() || c.At.Before(r.Since) {
					r.Since = c.At
				}
				if c.At.After(r.Until) {
					r.Until = c.At
				}
				r.Cosigned = h.size
			}
		}
		slices.Sort(r.Cosigners)
		r.Cosigners = slices.Compact(r.Cosigners)
		v.r.Logs = append(v.r.Logs, r)
		if l.name.Number > 1 {
			v.note("%s has restarted its %s log, as %s: its files were no longer what it had signed", r.Member, r.Kind, dir)
		}
		if r.Cosigned < r.Records {
			v.note("no other member has cosigned the last %d records of %s", r.Records-r.Cosigned, dir)
		}
		if l.chain.firstBad > 0 {
			v.note("line %d of %s was changed, or does not continue the one before, and was sealed like that", l.chain.firstBad, dir)
		}
		if l.name.Kind == seal.Events && l.name.Number == 1 && !slices.Contains(v.r.Confirmed, r.Member) {
			v.note("%s has not confirmed this archive: it was unreachable, or was removed. Its newest records may be missing", r.Member)
		}
		for _, e := range l.seals {
			if what := e.Detail.What; what == seal.Rewritten || what == seal.Withheld || what == seal.Accepted {
				v.note("%s has recorded at %s about %s: %s: %s", r.Member, e.Time.UTC().Format(time.RFC3339), cmp.Or(e.Detail.Name, e.Detail.Member), what, e.Detail.Reason)
			}
		}
	}
	seen := map[string]bool{} // a restarted log repeats the records of its predecessor
	v.r.Notes = slices.DeleteFunc(v.r.Notes, func(n string) bool {
		was := seen[n]
		seen[n] = true
		return was
	})
}

// noteExtraFiles notes the files that were added to the archive. File managers add some, so they are not an error.
func (v *verifier) noteExtraFiles() error {
	return fs.WalkDir(v.files, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && name != manifestFile && !slices.Contains(v.listed, name) {
			v.note("the file %s is no part of the archive", name)
		}
		return err
	})
}

// ParseKeys parses a list of keys, one per line. It ignores empty lines and lines that begin with #.
func ParseKeys(text []byte) (keys []seal.Key, err error) {
	for line := range strings.FieldsFuncSeq(string(textfile.Decode(text)), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		k, err := seal.ParseKey(line)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("there is no key in it")
	}
	return keys, nil
}

var pointSyntax = regexp.MustCompile(`(pollux/[0-9a-z]+/[0-9a-z-]+/[0-9a-f]{8}/(?:events|reports)/[1-9][0-9]*)\s+([0-9]+)\s+([0-9A-Za-z+/]{43}=)`)

// FindHeads extracts heads from any text, such as mails, syslog lines or a witness's checkpoints.
func FindHeads(text []byte) (all []seal.Point, err error) {
	for _, m := range pointSyntax.FindAllSubmatch(textfile.Decode(text), -1) {
		p, err := seal.ParsePoint(string(bytes.Join(m[1:], []byte(" "))))
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	if len(all) == 0 {
		return nil, errors.New("there is no head in it")
	}
	return all, nil
}
