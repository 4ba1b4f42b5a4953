package seal

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// Signed is a text with signatures, which nobody has checked by making it: a signed note.
type Signed struct {
	Text string
	Sigs []note.Signature
}

// ParseSigned reads a note. Each note has one way to be written, so that no byte of it can change unnoticed.
func ParseSigned(b []byte) (Signed, error) {
	_, err := note.Open(b, nil)
	var unknown *note.UnverifiedNoteError
	if !errors.As(err, &unknown) {
		return Signed{}, fmt.Errorf("it is not a signed note: %w", err)
	}
	s := Signed{unknown.Note.Text, unknown.Note.UnverifiedSigs}
	for _, sig := range s.Sigs {
		if _, err := base64.StdEncoding.Strict().DecodeString(sig.Base64); err != nil {
			return Signed{}, fmt.Errorf("a signature of it is damaged: %w", err)
		}
	}
	if !bytes.Equal(s.Bytes(), b) {
		return Signed{}, errors.New("it has a duplicate signature")
	}
	return s, nil
}

// Bytes is the note.
func (s Signed) Bytes() []byte {
	b, _ := note.Sign(&note.Note{Text: s.Text, Sigs: s.Sigs}) // it fails for what is neither parsed nor signed here
	return b
}

// Sign signs a text, which ends in a newline, as the owner of a log does.
func (s *Signer) Sign(text string) Signed {
	return Signed{text, []note.Signature{s.signature(typeNote, ed25519.Sign(s.secret, []byte(text)))}}
}

// Cosign says that the key's owner has seen a head at a time, and that it continues all that he has seen of that log before.
func (s *Signer) Cosign(h Head, at time.Time) note.Signature {
	seconds := uint64(max(at.Unix(), 0))
	return s.signature(typeCosignature, append(binary.BigEndian.AppendUint64(nil, seconds), ed25519.Sign(s.secret, cosigned(h, seconds))...))
}

func (k Key) signature(typ byte, sig []byte) note.Signature {
	id := k.id(typ)
	return note.Signature{Name: k.Name, Hash: id, Base64: base64.StdEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, id), sig...))}
}

// mine is the signature without the key's ID; nil: it is of another key or type.
func (k Key) mine(typ byte, sig note.Signature) []byte {
	if sig.Name != k.Name || sig.Hash != k.id(typ) {
		return nil
	}
	raw, _ := base64.StdEncoding.DecodeString(sig.Base64) // it was parsed
	return raw[4:]
}

func cosigned(h Head, seconds uint64) []byte {
	return fmt.Appendf(nil, "cosignature/v1\ntime %d\n%s", seconds, h.Text)
}

// HasSigned says whether the first signature of a note is this key's.
func (k Key) HasSigned(s Signed) bool {
	return !k.Outside && len(s.Sigs) > 0 && ed25519.Verify(k.public[:], []byte(s.Text), k.mine(typeNote, s.Sigs[0]))
}

// timeMax is the end of the year 9999, behind which times can't be written.
const timeMax = 253402300799

// HasCosigned says whether a signature is this key's cosignature of a head, and of which time.
func (k Key) HasCosigned(h Head, sig note.Signature) (time.Time, bool) {
	raw := k.mine(typeCosignature, sig)
	if len(raw) < 8 || k.Name == h.Log.keyName() { // nobody is his own witness, whichever key he takes
		return time.Time{}, false
	}
	seconds := binary.BigEndian.Uint64(raw)
	if seconds > timeMax || !ed25519.Verify(k.public[:], cosigned(h, seconds), raw[8:]) {
		return time.Time{}, false
	}
	return time.Unix(int64(seconds), 0).UTC(), true
}

// Point says what the first records of a log are.
type Point struct {
	Log  Name
	Size int64
	Root tlog.Hash
}

// String is the point in one line, as records and messages have it.
func (p Point) String() string { return fmt.Sprintf("%s %d %s", p.Log, p.Size, p.Root) }

func (p Point) text() string { return fmt.Sprintf("%s\n%d\n%s\n", p.Log, p.Size, p.Root) }

// ParsePoint reads what Point.String writes.
func ParsePoint(line string) (p Point, err error) {
	origin, rest, _ := strings.Cut(line, " ")
	size, root, _ := strings.Cut(rest, " ")
	if p.Log, err = ParseName(origin); err != nil {
		return Point{}, err
	}
	p.Size, _ = strconv.ParseInt(size, 10, 64) // what is not as it should be is not written back in the same way
	p.Root, _ = tlog.ParseHash(root)
	if p.Size < 0 || p.String() != line {
		return Point{}, fmt.Errorf("a head of %s has no size and hash", p.Log.Dir())
	}
	return p, nil
}

// Head is a point with the signature of the log's owner, and then with cosignatures.
type Head struct {
	Point
	Signed
}

// SignHead signs a log of this key as the tree has it.
func (s *Signer) SignHead(log Name, t *Tree) Head {
	p := Point{log, t.Size(), t.Root()}
	return Head{p, s.Sign(p.text())}
}

// ParseHead reads a checkpoint. It checks no signature.
func ParseHead(b []byte) (Head, error) {
	s, err := ParseSigned(b)
	if err != nil {
		return Head{}, fmt.Errorf("a head can't be read: %w", err)
	}
	p, err := ParsePoint(strings.ReplaceAll(strings.TrimSuffix(s.Text, "\n"), "\n", " "))
	if err == nil && p.text() != s.Text {
		err = fmt.Errorf("a head of %s does not have three lines", p.Log.Dir())
	}
	return Head{p, s}, err
}

// ParseHeads reads the heads of a log that were written one after the other. whole is false if anything else is among them, which is left out.
func ParseHeads(log Name, b []byte) (all []Head, whole bool) {
	first := []byte(log.String() + "\n")
	pieces := bytes.Split(b, first)
	whole = len(pieces[0]) == 0
	for _, piece := range pieces[1:] {
		lines := piece[:bytes.LastIndexByte(piece, '\n')+1]
		h, err := ParseHead(slices.Concat(first, lines))
		if err == nil {
			all = append(all, h)
		}
		whole = whole && err == nil && len(lines) == len(piece)
	}
	return all, whole
}

// Cosigner is who has cosigned a head, and when by his own clock.
type Cosigner struct {
	Key Key
	At  time.Time
}

// Cosigners checks the cosignatures of a head. It returns the head with only those that are good and by one of the keys.
func (h Head) Cosigners(keys []Key) (Head, []Cosigner) {
	sigs, good := h.Sigs[1:], []Cosigner(nil)
	h.Sigs = h.Sigs[:1:1]
	for _, k := range keys {
		for _, sig := range sigs {
			if at, ok := k.HasCosigned(h, sig); ok {
				h.Sigs, good = append(h.Sigs, sig), append(good, Cosigner{k, at})
				break
			}
		}
	}
	return h, good
}

// IsCosigned says whether it has any cosignature.
func (h Head) IsCosigned() bool { return len(h.Sigs) > 1 }

// Has says whether the head has a signature by the key of that one.
func (h Head) Has(sig note.Signature) bool {
	return slices.ContainsFunc(h.Sigs, func(s note.Signature) bool { return s.Name == sig.Name && s.Hash == sig.Hash })
}

// cosignersMax bounds the cosignatures of a head.
const cosignersMax = 16

// With is the head with further cosignatures, which were checked. Of each key the first one stays.
func (h Head) With(sigs ...note.Signature) Head {
	for _, sig := range sigs {
		if !h.Has(sig) && len(h.Sigs) <= cosignersMax {
			h.Sigs = append(slices.Clip(h.Sigs), sig)
		}
	}
	return h
}
