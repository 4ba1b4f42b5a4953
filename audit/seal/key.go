// Package seal defines the formats of sealed logs: keys, the Merkle tree over a log's records (RFC 9162, 2.1), and its
// signed heads (c2sp.org/tlog-checkpoint, c2sp.org/tlog-cosignature). It opens no file and reads no clock.
//
// Package cluster/events/cosign keeps sealed logs on a member and exchanges them with the others. Package audit/archive
// packs them for an auditor, and verifies the result.
package seal

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Signature types of c2sp.org/signed-note.
const (
	typeNote        = 1
	typeCosignature = 4
)

// Key is a public key that signs heads. A member's key signs the heads of its own logs, and cosigns those of the
// others. An external witness's key only cosigns.
type Key struct {
	Name    string // of a member: pollux/CLUSTER/MEMBER
	Outside bool
	public  [ed25519.PublicKeySize]byte
}

const memberSyntax = `pollux/([0-9a-z]{1,64})/([0-9a-z][0-9a-z-]{0,62})`

var (
	memberName  = regexp.MustCompile(`^` + memberSyntax + `$`)
	outsideName = regexp.MustCompile(`^[!-*,-~]{1,200}$`)
)

// ParseKey reads what Key.String writes: a verifier key of signed notes.
func ParseKey(text string) (Key, error) {
	name, rest, _ := strings.Cut(text, "+")
	_, data, _ := strings.Cut(rest, "+")
	raw, err := base64.StdEncoding.DecodeString(data)
	if err != nil || len(raw) != 1+ed25519.PublicKeySize {
		return Key{}, fmt.Errorf("%q is not a key: use the form NAME+ID+KEY, as `pollux events keys` prints it", textfmt.Short(text, 200))
	}
	k := Key{Name: name, Outside: raw[0] == typeCosignature, public: [ed25519.PublicKeySize]byte(raw[1:])}
	if k.String() != text || k.Outside && !outsideName.MatchString(name) || !k.Outside && !memberName.MatchString(name) {
		return Key{}, fmt.Errorf("the key of %q is mistyped, or of another kind", textfmt.Short(name, 200))
	}
	return k, nil
}

func (k Key) String() string {
	return fmt.Sprintf("%s+%08x+%s", k.Name, k.ID(), base64.StdEncoding.EncodeToString(k.typed(k.ownType())))
}

// ID distinguishes keys with the same name.
func (k Key) ID() uint32 { return k.id(k.ownType()) }

// Member returns the key's owner, or "" for an external witness.
func (k Key) Member() string {
	if k.Outside {
		return ""
	}
	return k.Name[strings.LastIndexByte(k.Name, '/')+1:]
}

// Owns reports whether a log belongs to this key.
func (k Key) Owns(log Name) bool { return !k.Outside && k.Name == log.keyName() && k.ID() == log.Key }

// Log returns the name of one of the key's logs.
func (k Key) Log(kind Kind, number int) Name {
	cluster, _, _ := strings.Cut(strings.TrimPrefix(k.Name, "pollux/"), "/")
	return Name{Cluster: cluster, Member: k.Member(), Key: k.ID(), Kind: kind, Number: number}
}

func (k Key) ownType() byte {
	if k.Outside {
		return typeCosignature
	}
	return typeNote
}

func (k Key) typed(typ byte) []byte { return append([]byte{typ}, k.public[:]...) }

func (k Key) id(typ byte) uint32 {
	sum := sha256.Sum256(append([]byte(k.Name+"\n"), k.typed(typ)...))
	return binary.BigEndian.Uint32(sum[:])
}

// Signer is a Key with its private key.
type Signer struct {
	Key
	secret ed25519.PrivateKey
}

// NewSigner derives a member's key from a seed.
func NewSigner(cluster, member string, seed [ed25519.SeedSize]byte) *Signer {
	secret := ed25519.NewKeyFromSeed(seed[:])
	return &Signer{Key{Name: Name{Cluster: cluster, Member: member}.keyName(), public: [ed25519.PublicKeySize]byte(secret[ed25519.SeedSize:])}, secret}
}
