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

// Signed is a signed note. Constructing one does not verify its signatures.
type Signed struct {
	Text string
	Sigs []note.Signature
}

// ParseSigned parses a note. It accepts only the canonical encoding, so that no byte can change unnoticed.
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

// Bytes returns the encoded note.
func (s Signed) Bytes() []byte {
	b, _ := note.Sign(&note.Note{Text: s.Text, Sigs: s.Sigs}) // fails only for a note that was neither parsed nor signed here
	return b
}

// Sign signs a text, which must end in a newline, as the owner of a log.
func (s *Signer) Sign(text string) Signed {
	return Signed{text, []note.Signature{s.signature(typeNote, ed25519.Sign(s.secret, []byte(text)))}}
}

// Cosign attests that the key's owner saw a head at the given time, and that it continues everything seen of that log
// before.
func (s *Signer) Cosign(h Head, at time.Time) note.Signature {
	seconds := uint64(max(at.Unix(), 0))
	return s.signature(typeCosignature, append(binary.BigEndian.AppendUint64(nil, seconds), ed25519.Sign(s.secret, cosignatureMessage(h, seconds))...))
}

func (k Key) signature(typ byte, sig []byte) note.Signature {
	id := k.id(typ)
	return note.Signature{Name: k.Name, Hash: id, Base64: base64.StdEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, id), sig...))}
}

// signatureBytes returns the signature without the key ID, or nil if it has another key or type.
func (k Key) signatureBytes(typ byte, sig note.Signature) []byte {
	if sig.Name != k.Name || sig.Hash != k.id(typ) {
		return nil
	}
	raw, _ := base64.StdEncoding.DecodeString(sig.Base64) // validated when parsed
	return raw[4:]
}

func cosignatureMessage(h Head, seconds uint64) []byte {
	return fmt.Appendf(nil, "cosignature/v1\ntime %d\n%s", seconds, h.Text)
}

// HasSigned reports whether the first signature of a note is valid and by this key.
func (k Key) HasSigned(s Signed) bool {
	return !k.Outside && len(s.Sigs) > 0 && ed25519.Verify(k.public[:], []byte(s.Text), k.signatureBytes(typeNote, s.Sigs[0]))
}

// maxUnixTime is the end of the year 9999, after which times cannot be encoded.
const maxUnixTime = 253402300799

// HasCosigned reports whether sig is this key's cosignature of a head, and returns its time.
func (k Key) HasCosigned(h Head, sig note.Signature) (time.Time, bool) {
	raw := k.signatureBytes(typeCosignature, sig)
	if len(raw) < 8 || k.Name == h.Log.keyName() { // a member cannot cosign its own log, with any key
		return time.Time{}, false
	}
	seconds := binary.BigEndian.Uint64(raw)
	if seconds > maxUnixTime || !ed25519.Verify(k.public[:], cosignatureMessage(h, seconds), raw[8:]) {
		return time.Time{}, false
	}
	return time.Unix(int64(seconds), 0).UTC(), true
}

// Point identifies a prefix of a log by its size and Merkle root.
type Point struct {
	Log  Name
	Size int64
	Root tlog.Hash
}

// String returns the point in the one-line form used in records and messages.
func (p Point) String() string { return fmt.Sprintf("%s %d %s", p.Log, p.Size, p.Root) }

func (p Point) text() string { return fmt.Sprintf("%s\n%d\n%s\n", p.Log, p.Size, p.Root) }

// ParsePoint reads what Point.String writes.
func ParsePoint(line string) (p Point, err error) {
	origin, rest, _ := strings.Cut(line, " ")
	size, root, _ := strings.Cut(rest, " ")
	if p.Log, err = ParseName(origin); err != nil {
		return Point{}, err
	}
	p.Size, _ = strconv.ParseInt(size, 10, 64) // invalid values fail the round trip below
	p.Root, _ = tlog.ParseHash(root)
	if p.Size < 0 || p.String() != line {
		return Point{}, fmt.Errorf("a head of %s has no size and hash", p.Log.Dir())
	}
	return p, nil
}

// Head is a point signed by the log's owner, followed by any cosignatures.
type Head struct {
	Point
	Signed
}

// SignHead signs the current state of the tree as a head of one of this key's logs.
func (s *Signer) SignHead(log Name, t *Tree) Head {
	p := Point{log, t.Size(), t.Root()}
	return Head{p, s.Sign(p.text())}
}

// ParseHead parses a checkpoint. It verifies no signature.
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

// ParseHeads parses the concatenated heads of a log. It skips any other data, and then returns whole as false.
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

// Cosigner is a key that has cosigned a head, with the time by its own clock.
type Cosigner struct {
	Key Key
	At  time.Time
}

// Cosigners verifies the cosignatures of a head. It returns the head with only the valid ones by one of keys, and their
// signers.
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

// IsCosigned reports whether the head has any cosignature.
func (h Head) IsCosigned() bool { return len(h.Sigs) > 1 }

// Has reports whether the head has a signature by the same key as sig.
func (h Head) Has(sig note.Signature) bool {
	return slices.ContainsFunc(h.Sigs, func(s note.Signature) bool { return s.Name == sig.Name && s.Hash == sig.Hash })
}

// maxCosigners bounds the cosignatures of a head.
const maxCosigners = 16

// With returns the head with further cosignatures, which the caller has verified. For each key the first one is kept.
func (h Head) With(sigs ...note.Signature) Head {
	for _, sig := range sigs {
		if !h.Has(sig) && len(h.Sigs) <= maxCosigners {
			h.Sigs = append(slices.Clip(h.Sigs), sig)
		}
	}
	return h
}
