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

// The CA key is stored on one machine. An operator proves that a backup copy is intact by signing with it. Every member
// can verify that signature against the CA certificate without seeing the copy.

const (
	purposeCopy = "pollux copy of ca.key 1"
	copyFile    = "ca.copy"
)

// CopyProof proves that an intact copy of the CA key existed at some time.
type CopyProof struct {
	At        time.Time `json:"at"`
	Signature []byte    `json:"signature"`
}

// ErrCopy means that a file is not a copy of the CA key.
var ErrCopy = errors.New("this is not a copy of the CA's key")

func (p CopyProof) digest() []byte {
	return digest(purposeCopy, []byte(p.At.UTC().Format(time.RFC3339)))
}

// ProveCopy creates a proof from the contents of a copy of ca.key.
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

// CheckCopy verifies a proof.
func (id *Identity) CheckCopy(p CopyProof) error {
	ca, ok := id.ca.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(ca, p.digest(), p.Signature) {
		return fmt.Errorf("%w: it is a different key; the CA's certificate is %s", ErrCopy, filepath.Join(id.dir, caCertFile))
	}
	return nil
}

// StoreCopyProof saves a proof in the PKI directory.
func (id *Identity) StoreCopyProof(p CopyProof) error {
	b, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode the proof of a copy: %w", err)
	}
	if err := writeFile(filepath.Join(id.dir, copyFile), append(b, '\n'), 0o644); err != nil {
		return err
	}
	id.copyProof.Store(&p)
	return nil
}

// LearnCopy stores a proof received from another member, if it is valid and none is stored yet.
func (id *Identity) LearnCopy(p CopyProof) error {
	if good := id.CheckCopy(p) == nil; !good || id.CopyProof() != nil {
		return nil
	}
	return id.StoreCopyProof(p)
}

// CopyProof returns the stored proof, or nil if there is no valid one.
func (id *Identity) CopyProof() *CopyProof {
	if p := id.copyProof.Load(); p != nil {
		return p
	}
	b, err := os.ReadFile(filepath.Join(id.dir, copyFile))
	var p CopyProof
	if err != nil || json.Unmarshal(b, &p) != nil || id.CheckCopy(p) != nil {
		return nil
	}
	id.copyProof.Store(&p)
	return &p
}

// IsKey reports whether path is the CA key file itself rather than a copy.
func (id *Identity) IsKey(path string) bool {
	key, err := os.Stat(filepath.Join(id.dir, CAKeyFile))
	if err != nil {
		return false
	}
	other, err := os.Stat(path)
	return err == nil && os.SameFile(key, other)
}
