package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// The CA's key lies on one machine. Whoever keeps a copy shows that it is whole by a signature that the copy makes: the CA's certificate,
// which every member has, tells whether it is good. So each member can judge the proof, and none needs to see the copy.

const (
	purposeCopy = "pollux copy of ca.key 1"
	copyFile    = "ca.copy"
)

// CopyProof shows that somebody had a whole copy of the CA's key at some time.
type CopyProof struct {
	At        time.Time `json:"at"`
	Signature []byte    `json:"signature"`
}

// ErrCopy says that a file holds no copy of the CA's key.
var ErrCopy = errors.New("this is not a copy of the CA's key")

func (p CopyProof) digest() []byte {
	return digest(purposeCopy, []byte(p.At.UTC().Format(time.RFC3339)))
}

// ProveCopy makes the proof from a copy: the content of ca.key.
func ProveCopy(text []byte, now time.Time) (CopyProof, error) {
	key, err := parseKey(text, "the copy")
	if err != nil {
		return CopyProof{}, fmt.Errorf("%w: %w", ErrCopy, err)
	}
	p := CopyProof{At: now.UTC().Truncate(time.Second)}
	if p.Signature, err = ecdsa.SignASN1(rand.Reader, key, p.digest()); err != nil {
		return CopyProof{}, fmt.Errorf("sign with the copy: %w", err)
	}
	return p, nil
}

// CheckCopy judges a proof.
func (id *Identity) CheckCopy(p CopyProof) error {
	ca, ok := id.ca.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(ca, p.digest(), p.Signature) {
		return fmt.Errorf("%w: it is a different key; the CA's certificate is %s", ErrCopy, filepath.Join(id.dir, caCertFile))
	}
	return nil
}

// KeepCopyProof remembers a proof beside the certificates.
func (id *Identity) KeepCopyProof(p CopyProof) error {
	b, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode the proof of a copy: %w", err)
	}
	if err := writeFile(filepath.Join(id.dir, copyFile), append(b, '\n'), 0o644); err != nil {
		return err
	}
	id.copied.Store(&p)
	return nil
}

// LearnCopy remembers the proof that another member has shown, where it is a good one and this machine remembers none.
func (id *Identity) LearnCopy(p CopyProof) error {
	if good := id.CheckCopy(p) == nil; !good || id.CopyProof() != nil {
		return nil
	}
	return id.KeepCopyProof(p)
}

// CopyProof is the proof that this machine remembers; nil: it has heard of no copy.
func (id *Identity) CopyProof() *CopyProof {
	if p := id.copied.Load(); p != nil {
		return p
	}
	b, err := os.ReadFile(filepath.Join(id.dir, copyFile))
	var p CopyProof
	if err != nil || json.Unmarshal(b, &p) != nil || id.CheckCopy(p) != nil {
		return nil
	}
	id.copied.Store(&p)
	return &p
}

// IsKey says whether a path leads to the CA's key itself, and to no copy.
func (id *Identity) IsKey(path string) bool {
	key, err := os.Stat(filepath.Join(id.dir, CAKeyFile))
	if err != nil {
		return false
	}
	other, err := os.Stat(path)
	return err == nil && os.SameFile(key, other)
}
