package diskimage

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// digest is a manifest's entry for one file.
type digest struct {
	algorithm func() hash.Hash
	sum       string // hexadecimal
}

// claim is the expected digest of a range of an image: all of it, or one piece of a split file.
type claim struct {
	digest
	name  string
	at, n int64
}

// addClaims records the digests of the named files, which make up the image in that order.
func (s *source) addClaims(digests map[string]digest, names ...string) {
	at := int64(0)
	for i, name := range names {
		n := s.n
		if s.pieces != nil {
			n = s.pieces[i].n
		}
		if d, ok := digests[name]; ok {
			s.claims = append(s.claims, claim{d, name, at, n})
		}
		at += n
	}
}

// verify checks the image against the digests from its manifest.
func (s *source) verify(ctx context.Context, progress func(done, total int64)) error {
	done := int64(0)
	for _, c := range s.claims {
		err := c.check(ctx, io.NewSectionReader(s, c.at, c.n), func(n int) {
			if done += int64(n); progress != nil {
				progress(done, s.n)
			}
		})
		if err != nil {
			return fmt.Errorf("%q: %w", c.name, err)
		}
	}
	return nil
}

var (
	// SHA256(records-disk1.vmdk)= 0f3c…, with and without spaces and hyphens.
	manifestLine = regexp.MustCompile(`^(?i:SHA)(?:2-)?-?(\d+)\s*\((.+)\)\s*=\s*([0-9a-fA-F]+)$`)
	// The output of sha256sum and similar tools, as found in handwritten manifests.
	sumLine = regexp.MustCompile(`^([0-9a-fA-F]{40,128})\s+\*?(.+)$`)
)

// manifest parses a manifest (DSP0243, section 6.3) into digests by file name.
func manifest(b []byte) (map[string]digest, error) {
	if b = textfile.Decode(b); bytes.ContainsRune(b, 0) {
		return nil, errors.New("the manifest is not text in a supported encoding: save it as UTF-8")
	}
	algorithms := map[int]func() hash.Hash{40: sha1.New, 64: sha256.New, 96: sha512.New384, 128: sha512.New}
	out := map[string]digest{}
	for line := range strings.FieldsFuncSeq(string(b), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.TrimSpace(line)
		name, sum := "", ""
		if m := manifestLine.FindStringSubmatch(line); m != nil {
			name, sum = m[2], m[3]
		} else if m := sumLine.FindStringSubmatch(line); m != nil {
			name, sum = m[2], m[1]
		}
		// The length identifies the algorithm, whose name differs between tools.
		if a := algorithms[len(sum)]; a != nil {
			for _, n := range candidatePaths(name) {
				out[n] = digest{a, strings.ToLower(sum)}
			}
		}
	}
	return out, nil
}

// loadManifest reads the image's digests from a separate manifest file, as found next to an extracted OVF. A missing
// file is not an error.
func (s *source) loadManifest(path string) error {
	b, err := textfile.ReadFile(path, maxManifest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the manifest: %w", err)
	}
	names := []string{s.file.Name()}
	for _, f := range s.others {
		names = append(names, f.Name())
	}
	for i := range names {
		if names[i], err = filepath.Rel(filepath.Dir(path), names[i]); err != nil {
			return err
		}
	}
	digests, err := manifest(b)
	s.addClaims(digests, names...)
	return err
}

// check reads r to its end and returns an error if its digest differs.
func (d digest) check(ctx context.Context, r io.Reader, read func(int)) error {
	h := d.algorithm()
	if _, err := io.CopyBuffer(h, counted{ctx, r, read}, make([]byte, chunkBytes)); err != nil {
		return err
	}
	if sum := hex.EncodeToString(h.Sum(nil)); sum != d.sum {
		return fmt.Errorf("%w: its digest is %s, but the manifest has %s", ErrDamaged, sum, d.sum)
	}
	return nil
}
