package archive

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
)

const purpose = "visit 4711"

var (
	a, b, w  = signer("a", 1), signer("b", 2), signer("w", 3)
	original = []seal.Key{a.Key, b.Key, w.Key}
	morning  = time.Date(2026, 1, 31, 9, 0, 0, 0, time.UTC)
)

func signer(name string, seed byte) *seal.Signer { return seal.NewSigner("c1", name, [32]byte{seed}) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// diary is a log that a test writes.
type diary struct {
	by      *seal.Signer
	number  int
	records [][]byte
	heads   []seal.Head
}

func (d *diary) write(kind audit.Kind, detail map[string]any) *diary {
	prev := strings.Repeat("0", 64)
	if n := len(d.records); n > 0 {
		prev = string(d.records[n-1][len(d.records[n-1])-66:][:64])
	}
	line := must(json.Marshal(audit.Event{Seq: uint64(len(d.records) + 1), Time: morning, Host: d.by.Member(), Kind: kind, Detail: detail, Prev: prev}))
	body := bytes.TrimSuffix(line, []byte(`,"hash":""}`))
	d.records = append(d.records, fmt.Appendf(nil, `%s,"hash":"%x"}`, body, sha256.Sum256(body)))
	return d
}

func (d *diary) operation(users ...string) *diary {
	for _, user := range users {
		d.write(audit.Operator, map[string]any{"name": user})
	}
	return d
}

func (d *diary) names(k *seal.Signer) *diary {
	return d.write(audit.LogSeal, map[string]any{"what": seal.KeyPresented, "key": k.String()})
}

func (d *diary) confirms(id, text string, held ...*diary) *diary {
	heads := []string{}
	for _, h := range held {
		heads = append(heads, h.head().Point.String())
	}
	return d.write(audit.LogUsed, map[string]any{"what": seal.Exported, "archive": id, "for": text, "heads": heads})
}

func (d *diary) head() seal.Head {
	var t seal.Tree
	for _, r := range d.records {
		t.Add(r)
	}
	return d.by.SignHead(d.by.Log(seal.Events, max(d.number, 1)), &t)
}

func (d *diary) sign(cosigners ...*seal.Signer) *diary {
	h := d.head()
	for _, c := range cosigners {
		h = h.With(c.Cosign(h, morning.Add(time.Duration(len(d.heads))*time.Hour)))
	}
	d.heads = append(d.heads, h)
	return d
}

// back takes the log back to its first head.
func (d *diary) back() *diary {
	d.records, d.heads = d.records[:d.heads[0].Size], d.heads[:1]
	return d
}

// scene is an archive before a packs it. Root of a can change all of it, and has no key but its own.
type scene struct {
	a, b, w *diary
	more    []*diary
	id      string
	packer  *seal.Signer
	heads   []seal.Point // the auditor's
}

func honest() *scene {
	s := &scene{a: &diary{by: a}, b: &diary{by: b}, w: &diary{by: w}, id: "ID", packer: a}
	s.a.operation("jane").sign(b).operation("mallory", "otto")
	s.b.operation("ben").sign(w)
	s.w.operation("wim").sign(b).operation("wanda")
	s.b.confirms(s.id, purpose, s.a, s.w).sign(a)
	s.w.confirms(s.id, purpose).sign(a)
	s.a.confirms(s.id, purpose).sign(b, w)
	return s
}

func (s *scene) tar() []byte {
	c := Contents{ID: s.id, Signer: s.packer, Keys: original}
	for _, d := range append([]*diary{s.a, s.b, s.w}, s.more...) {
		if d != nil {
			text := append(bytes.Join(d.records, []byte("\n")), '\n')
			c.Logs = append(c.Logs, Log{Key: d.by.Key, Heads: d.heads, Bytes: int64(len(text)), Records: seal.Records(bytes.NewReader(text))})
		}
	}
	var packed bytes.Buffer
	must(0, c.Write(&packed))
	return packed.Bytes()
}

func (s *scene) pack() fstest.MapFS {
	files := fstest.MapFS{}
	r := tar.NewReader(bytes.NewReader(s.tar()))
	for h, err := r.Next(); err == nil; h, err = r.Next() {
		files[h.Name] = &fstest.MapFile{Data: must(io.ReadAll(r))}
	}
	return files
}

// verdict is as verify.py gives it: an exit code, and the notes or the reason.
func verdict(files fstest.MapFS, heads []seal.Point) string {
	r, err := Verify(files, Trust{Keys: original, For: purpose, Heads: heads})
	if err != nil {
		return "1 " + err.Error()
	}
	return fmt.Sprint("0 ", r.Notes)
}

// python runs testdata/drive.py.
func python(t *testing.T, how string, dirs ...string) []string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys.txt") // as PowerShell writes it
	text := must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(fmt.Appendf(nil, "# noted\r\n%v\r\n%v \r\n\r\n%v", a, b, w)))
	if read, err := ParseKeys(text); err != nil || !slices.Equal(read, original) {
		t.Errorf("the keys are read as %v, %v", read, err)
	}
	must(0, os.WriteFile(keys, text, 0o600))
	out, err := exec.CommandContext(t.Context(), "python3", append([]string{"-I", "-S", "testdata/drive.py", how, keys, purpose}, dirs...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("python3, which tests/setup.sh installs: %v\n%s", err, out)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// Both verifiers come to the same verdict on whatever the member that packs an archive does to it.
func TestBothVerifiers(t *testing.T) {
	t.Parallel()
	x, y, newB := signer("x", 4), signer("y", 5), signer("b", 6)
	forged := func(s *scene, cosigners ...*seal.Signer) {
		s.a = (&diary{by: a}).operation("jane", "otto").names(x).names(y).confirms(s.id, purpose).sign(cosigners...)
	}
	type row struct {
		code int
		want string
		do   func(s *scene)
	}
	rows := map[string]row{
		"nothing":                             {0, "", func(*scene) {}},
		"computed anew, under the old heads":  {1, "signed", func(s *scene) { heads := s.a.heads; forged(s); s.a.records, s.a.heads = s.a.records[:4], heads }},
		"computed anew, and signed by itself": {1, "the archive has fewer or others", func(s *scene) { forged(s) }},
		"the same with the old cosignatures":  {1, "is forged", func(s *scene) { old := s.a.heads[1].Sigs[1:]; forged(s); s.a.heads[0] = s.a.heads[0].With(old...) }},
		"the same with invented cosigners": {1, "the archive has fewer or others", func(s *scene) {
			forged(s, x, y)
			s.more = []*diary{(&diary{by: x}).names(y).sign(y), (&diary{by: y}).names(x).sign(x)}
		}},
		"it cosigns itself":                              {1, "is forged", func(s *scene) { s.a.operation("late").sign(a) }},
		"its log goes back to a signed state":            {1, "the archive has fewer or others", func(s *scene) { s.a.back() }},
		"that of another member does":                    {1, "the archive has fewer or others", func(s *scene) { s.w.back() }},
		"the member that would reveal it is rolled back": {0, "b has not confirmed this archive", func(s *scene) { s.b.back() }},
		"all others go back":                             {1, "no second member has confirmed it", func(s *scene) { s.b.back(); s.w.back() }},
		"invented members confirm in its place": {1, "no second member has confirmed it", func(s *scene) {
			s.b.back()
			s.w.back()
			forged(s, x, y)
			s.more = []*diary{(&diary{by: x}).names(y).confirms(s.id, purpose).sign(y), (&diary{by: y}).names(x).confirms(s.id, purpose).sign(x)}
		}},
		"the archive of last week": {1, "has confirmed it for another purpose", func(s *scene) {
			s.id = "OLD"
			s.a.back().confirms(s.id, "last week").sign(b)
			s.b.back().confirms(s.id, "last week").sign(a)
		}},
		"a log is left out":          {1, "no event log that is signed with your key of pollux/c1/w", func(s *scene) { s.w = nil }},
		"a log under another key":    {1, "no event log that is signed with your key of pollux/c1/b", func(s *scene) { s.b = (&diary{by: newB}).confirms(s.id, purpose).sign(a) }},
		"packed with an unknown key": {1, "with a key that is not one of yours", func(s *scene) { s.packer = x }},
		"a head that has left":       {0, "", func(s *scene) { s.heads = []seal.Point{(&diary{by: a}).operation("jane", "mallory").head().Point} }},
		"two members were in league": {1, "a head of yours has 2 records", func(s *scene) { s.heads = []seal.Point{(&diary{by: a}).operation("jane", "eve").head().Point} }},
		"records that no member has had": {0, "no other member has cosigned the last 2 records of a.", func(s *scene) {
			s.a.operation("late").names(x).sign(x)
			s.more = []*diary{(&diary{by: x}).operation("x").sign()}
		}},
		"a key that one has named": {0, "is not proven: its key is not one of yours", func(s *scene) {
			s.a.names(x).names(x).sign(b)
			s.more = []*diary{(&diary{by: x}).operation("x").sign(a)}
		}},
		"a machine was replaced": {0, "", func(s *scene) {
			s.a.names(newB).sign(newB)
			s.w.names(newB).sign(newB)
			s.more = []*diary{(&diary{by: newB}).operation("x").sign(a)}
		}},
		"a log was begun anew": {0, "a has restarted its events log", func(s *scene) { s.more = []*diary{(&diary{by: a, number: 2}).operation("jane").sign(b)} }},
		"a line was changed before it was sealed": {0, "line 5 of a.", func(s *scene) {
			s.a.operation("mallory").records[4] = bytes.Replace(s.a.records[4], []byte("mallory"), []byte("malfoys"), 1)
			s.a.sign(b)
		}},
		"a member has signed two versions, and has given the log up": {0, "w holds other records of a.", func(s *scene) {
			s.b.confirms(s.id, purpose, s.a).sign(a)
			s.w.confirms(s.id, purpose, (&diary{by: a}).operation("jane", "eve")).sign(a)
			s.more = []*diary{(&diary{by: a, number: 2}).operation("jane").sign(b)}
		}},
		"it gives its log up, and hands out less of it": {1, "the archive has fewer or others", func(s *scene) {
			s.a.back()
			s.more = []*diary{(&diary{by: a, number: 2}).confirms(s.id, purpose, s.a).sign(b)}
		}},
	}
	for i := range len(honest().a.records) {
		rows[fmt.Sprint("record removed ", i)] = row{1, "signed", func(s *scene) { s.a.records = slices.Delete(s.a.records, i, i+1) }}
		rows[fmt.Sprint("record repeated ", i)] = row{1, "signed", func(s *scene) { s.a.records = slices.Insert(s.a.records, i, s.a.records[i]) }}
		rows[fmt.Sprint("record changed ", i)] = row{1, "signed", func(s *scene) { s.a.records[i][20] ^= 1 }}
		for j := range i {
			rows[fmt.Sprint("records exchanged ", i, j)] = row{1, "signed", func(s *scene) { s.a.records[i], s.a.records[j] = s.a.records[j], s.a.records[i] }}
		}
	}
	names := slices.Sorted(maps.Keys(rows))
	var dirs, verdicts []string
	for _, name := range names {
		s, dir := honest(), t.TempDir()
		rows[name].do(s)
		must(0, Unpack(bytes.NewReader(s.tar()), dir))
		for _, h := range s.heads {
			text := fmt.Appendf(nil, "Subject: heads\r\n\r\n%s\r\n%d\r\n%v3D\r\n", h.Log, h.Size, h.Root) // as a mail has it
			must(0, os.WriteFile(dir+".heads", text, 0o600))
			s.heads = must(FindHeads(text))
		}
		dirs, verdicts = append(dirs, dir), append(verdicts, verdict(s.pack(), s.heads))
	}
	second := python(t, "each", dirs...)
	for i, name := range names {
		r := rows[name]
		for _, got := range []string{verdicts[i], second[i]} {
			noted := strings.Contains(got, "NOTE") || strings.HasPrefix(got, "0 [") && got != "0 []"
			if !strings.HasPrefix(got, fmt.Sprint(r.code)) || !strings.Contains(got, r.want) || r.want == "" && noted {
				t.Errorf("%s: want %d and %q, got %s", name, r.code, r.want, got)
			}
		}
	}
}

// An archive is tampered with in transit.
func TestEveryByte(t *testing.T) {
	t.Parallel()
	s, tried := honest(), 0
	files := s.pack()
	for name, f := range files {
		step := 1
		if name == scriptFile {
			step = 500 // it is as long as all the rest, and under the same kind of hash
		} else {
			tried += len(f.Data)
		}
		whole := f.Data
		for i := 0; i < len(whole); i += step {
			whole[i] ^= 1
			if got := verdict(files, nil); got[0] != '1' {
				t.Errorf("byte %d of %s: %s", i, name, got)
			}
			whole[i] ^= 1
		}
		if f.Data = whole[:len(whole)-1]; verdict(files, nil)[0] != '1' {
			t.Errorf("%s lacks its end", name)
		}
		if delete(files, name); verdict(files, nil)[0] != '1' {
			t.Errorf("%s is gone", name)
		}
		f.Data, files[name] = whole, f
	}
	files["a/events.jsonl"] = &fstest.MapFile{}
	if got := verdict(files, nil); got != "0 [the file a/events.jsonl is no part of the archive]" {
		t.Errorf("with a further file: %s", got)
	}
	dir := t.TempDir()
	must(0, Unpack(bytes.NewReader(s.tar()), dir))
	if got := python(t, "bytes", dir); !slices.Equal(got, []string{fmt.Sprint("tried ", tried)}) {
		t.Errorf("verify.py: %q", got)
	}
	t.Logf("%d bytes", tried)
}

// The member that packs it changes a byte of another one's log, and signs the manifest for that.
func TestEveryByteByThePacker(t *testing.T) {
	t.Parallel()
	files, dir := honest().pack(), w.Log(seal.Events, 1).Dir()
	v := &verifier{files: files, keys: original}
	for _, name := range []string{seal.RecordsFile, seal.HeadsFile} {
		data := files[dir+"/"+name].Data
		for i := range data {
			data[i] ^= 1
			if _, err := v.readLog(dir); err == nil {
				t.Errorf("byte %d of %s", i, name)
			}
			data[i] ^= 1
		}
	}
	must(v.readLog(dir))
}

func TestTheScriptIsShort(t *testing.T) {
	if n := bytes.Count(script, []byte("\n")); n > 200 {
		t.Errorf("verify.py has %d lines: too long to review", n)
	}
}

func TestUnpackStaysInside(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "archive")
	must(0, os.Mkdir(dir, 0o700))
	var packed bytes.Buffer
	out := tar.NewWriter(&packed)
	must(0, out.WriteHeader(&tar.Header{Name: "../manifest"}))
	must(0, out.Close())
	if err := Unpack(&packed, dir); err == nil || len(must(os.ReadDir(top))) != 1 {
		t.Errorf("a name that leads outside: %v", err)
	}
	whole := honest().tar()
	if err := Unpack(bytes.NewReader(whole[:len(whole)-3000]), dir); err == nil {
		t.Error("an archive that breaks off is taken")
	}
}

// Whatever stands in a file, also under the packer's signature, there is a verdict.
func FuzzVerify(f *testing.F) {
	files := honest().pack()
	names := slices.Sorted(maps.Keys(files))
	for i, name := range names {
		f.Add(uint8(i), files[name].Data)
	}
	f.Fuzz(func(t *testing.T, which uint8, data []byte) {
		changed := maps.Clone(files)
		changed[names[int(which)%len(names)]] = &fstest.MapFile{Data: data}
		manifest := manifestHead + "\nID\n"
		for _, name := range names {
			if name != manifestFile {
				manifest += fmt.Sprintf("%x  %s\n", sha256.Sum256(changed[name].Data), name)
			}
		}
		if name := names[int(which)%len(names)]; name != manifestFile {
			changed[manifestFile] = &fstest.MapFile{Data: a.Sign(manifest).Bytes()}
			if filepath.Base(name) == seal.RecordsFile && !bytes.Equal(data, files[name].Data) && verdict(changed, nil)[0] != '1' {
				t.Errorf("other records in %s pass", name)
			}
		}
		verdict(changed, nil)
	})
}

func TestVerificationStopsAtAnyStep(t *testing.T) {
	files := honest().pack()
	for stopAt := 1; ; stopAt++ {
		calls := 0
		_, err := VerifyWithProgress(files, Trust{}, func(string, int64, int64) error {
			if calls++; calls >= stopAt {
				return context.Canceled
			}
			return nil
		})
		if calls < stopAt && calls > len(files) && err == nil {
			return
		}
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("stopped at step %d of %d: %v", stopAt, calls, err)
		}
	}
}
