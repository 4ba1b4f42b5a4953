package diskimage

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

const (
	maxMembers  = 1 << 14
	maxManifest = 4 << 20
)

// archive is an OVA: a descriptor, disks and an optional manifest, in any order.
type archive struct {
	members []member
	folder  string // of the descriptor, whose references are relative to it
	digests map[string]digest
}

// member is a file in an archive, stored verbatim at offset at.
type member struct {
	name   string // without "./"
	at, n  int64
	sparse bool // a sparse tar entry, stored without its zeros
}

// clean normalizes a name in an archive.
func clean(name string) string { return path.Clean(strings.ReplaceAll(name, `\`, "/")) }

// list reads the table of contents of the archive in s.
func (s *source) list() (*archive, error) {
	a := &archive{}
	r := io.NewSectionReader(s, 0, s.n)
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, damaged("read the archive: %v", err)
		}
		at, err := r.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeGNUSparse {
			continue
		}
		m := member{name: clean(h.Name), at: at, n: h.Size, sparse: h.Typeflag == tar.TypeGNUSparse}
		for key := range h.PAXRecords {
			m.sparse = m.sparse || strings.HasPrefix(key, "GNU.sparse.")
		}
		if a.members = append(a.members, m); len(a.members) > maxMembers {
			return nil, fmt.Errorf("the archive has more than %d files", maxMembers)
		}
	}
	for _, m := range a.members {
		if strings.EqualFold(path.Ext(m.name), ".ovf") {
			a.folder = path.Dir(m.name)
			break
		}
	}
	for _, m := range a.members {
		if strings.EqualFold(path.Ext(m.name), ".mf") {
			b, err := s.readMember(m, maxManifest)
			if err != nil {
				return nil, err
			}
			digests, err := manifest(b)
			if err != nil {
				return nil, err
			}
			a.digests = map[string]digest{}
			for name, d := range digests {
				a.digests[path.Join(path.Dir(m.name), name)] = d
			}
		}
	}
	return a, nil
}

func (s *source) readMember(m member, limit int64) ([]byte, error) {
	if m.n > limit || m.sparse {
		return nil, fmt.Errorf("%q in the archive has %d bytes", m.name, m.n)
	}
	return header(s, m.at, int(m.n))
}

// descriptor returns the text of the archive's OVF descriptor. The specification (DSP0243, section 6) puts it first,
// but any position is accepted.
func (s *source) descriptor(a *archive) ([]byte, error) {
	for _, m := range a.members {
		if !strings.EqualFold(path.Ext(m.name), ".ovf") {
			continue
		}
		r := io.NewSectionReader(s, m.at, m.n)
		b, err := domain.Read(r)
		if err != nil {
			return nil, err
		}
		if d, ok := a.digests[m.name]; ok {
			if err := d.check(context.Background(), io.NewSectionReader(s, m.at, m.n), func(int) {}); err != nil {
				return nil, fmt.Errorf("%q: %w", m.name, err)
			}
		}
		return b, nil
	}
	for _, m := range a.members {
		if m.name == "ova.xml" {
			return nil, fmt.Errorf("%w but a XenServer export (XVA): export the VM as OVF or OVA", ErrNoDisk)
		}
	}
	if len(a.members) == 0 {
		return nil, errors.New("the archive is empty")
	}
	return nil, fmt.Errorf("the archive has no .ovf descriptor. Its first file is %q: extract it (tar xf), and import the image", a.members[0].name)
}

// find returns the member that a descriptor refers to, or its pieces in order. It tolerates name variants, because
// archives are also built by hand and on case-insensitive systems.
func (a *archive) find(name string) ([]member, error) {
	for _, want := range candidatePaths(name) {
		for _, want := range []string{path.Join(a.folder, want), want} {
			for _, same := range []func(a, b string) bool{func(a, b string) bool { return a == b }, equalNames} {
				for _, suffix := range endings {
					if m := a.named(want+suffix, same); m != nil {
						return a.pieces(*m)
					}
				}
			}
		}
	}
	return nil, fmt.Errorf("the descriptor refers to the disk %q, which is not in the archive", name)
}

// named returns the member with that name, or nil. Like tar, it prefers the last of duplicates.
func (a *archive) named(name string, same func(a, b string) bool) *member {
	for i := len(a.members) - 1; i >= 0; i-- {
		if same(a.members[i].name, name) {
			return &a.members[i]
		}
	}
	return nil
}

// pieces returns all pieces of the file that starts with first.
func (a *archive) pieces(first member) ([]member, error) {
	found := []member{first}
	if whole, split := strings.CutSuffix(first.name, firstPiece); split {
		at := map[string]member{}
		for _, m := range a.members {
			at[m.name] = m
		}
		for m, ok := at[pieceName(whole, 1)]; ok && len(found) <= maxPieces; m, ok = at[pieceName(whole, len(found))] {
			found = append(found, m)
		}
	}
	for _, m := range found {
		if m.sparse {
			return nil, fmt.Errorf("%q is a sparse tar entry: extract the archive (tar xf), and import the extracted files", m.name)
		}
	}
	return found, nil
}

// selectDisk narrows s from an archive to one of its disks: the one with that name or, if name is empty, with that
// index in the descriptor.
func (s *source) selectDisk(name string, number int) error {
	a, err := s.list()
	if err != nil {
		return err
	}
	if name == "" {
		if name, err = s.numbered(a, number); err != nil {
			return err
		}
	}
	found, err := a.find(name)
	if err != nil {
		return err
	}
	var pieces joined
	var names []string
	for _, m := range found {
		names = append(names, m.name)
		pieces = append(pieces, piece{io.NewSectionReader(s.file, m.at, m.n), m.n})
	}
	if pieces.areImages() {
		found, names = found[len(found)-1:], names[len(names)-1:]
	}
	s.at, s.n, s.within = found[0].at, found[0].n, found[0].name
	if whole, split := strings.CutSuffix(s.within, firstPiece); split {
		var all []string
		for _, m := range a.members {
			all = append(all, m.name)
		}
		if err := pieces.checkComplete(whole, all); err != nil {
			return fmt.Errorf("disk %q: %w", whole, err)
		}
		s.pieces, s.from, s.at, s.n, s.within = pieces, pieces, 0, pieces.size(), whole
	}
	s.addClaims(a.digests, names...)
	if err := s.detect(""); err != nil {
		return fmt.Errorf("disk %q: %w", s.within, err)
	}
	if s.format == OVA {
		return fmt.Errorf("disk %q: %w but a nested archive", s.within, ErrNoDisk)
	}
	return nil
}

// contents returns a note for each disk of an archive.
func (s *source) contents() []string {
	a, err := s.list()
	if err != nil {
		return []string{err.Error()}
	}
	b, err := s.descriptor(a)
	if err != nil {
		return []string{err.Error()}
	}
	d, err := domain.ParseOVF(b)
	if err != nil {
		return []string{err.Error()}
	}
	var out []string
	for i, k := range d.Disks {
		out = append(out, fmt.Sprintf("Disk %d is %q, %s: --number %d imports it.", i, k.Source, textfmt.Size(k.SizeBytes), i))
	}
	return out
}

func (s *source) numbered(a *archive, number int) (string, error) {
	b, err := s.descriptor(a)
	if err != nil {
		return "", err
	}
	d, err := domain.ParseOVF(b)
	if err != nil {
		return "", err
	}
	if number < 0 || number >= len(d.Disks) {
		return "", fmt.Errorf("the archive has %d disks: disk %d does not exist", len(d.Disks), number)
	}
	if d.Disks[number].Source == "" {
		return "", fmt.Errorf("disk %d is empty and has no image: create one of %s with `pollux disk create`", number, textfmt.Size(d.Disks[number].SizeBytes))
	}
	return d.Disks[number].Source, nil
}

// Descriptor returns the text of the OVF descriptor in an OVA.
func Descriptor(path string) ([]byte, error) {
	s, err := openFile(path)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	defer s.Close()
	if s.pieces != nil {
		return nil, fmt.Errorf("read %s: the archive is split: join the parts first (cat %s.0* > %s)", path, s.joinedName, s.joinedName)
	}
	var text []byte
	a, err := s.list()
	if err == nil {
		text, err = s.descriptor(a)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return text, nil
}
