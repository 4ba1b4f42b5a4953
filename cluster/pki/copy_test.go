package pki

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCopyOfTheKey(t *testing.T) {
	s := found(t, "a")
	key := filepath.Join(s.dir, CAKeyFile)
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	b := s.join(t, "b", RoleHost) // verifies it with the CA's certificate alone
	p, err := ProveCopy(text, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := b.CheckCopy(p); err != nil || b.CopyProof() != nil {
		t.Errorf("a whole copy: %v; before any report: %v", err, b.CopyProof())
	}
	if err := b.StoreCopyProof(p); err != nil || b.CopyProof() == nil || !b.CopyProof().At.Equal(p.At) {
		t.Errorf("%v, remembered: %v", err, b.CopyProof())
	}
	p.At = p.At.Add(time.Hour)
	if err := b.CheckCopy(p); !errors.Is(err, ErrCopy) {
		t.Errorf("a proof of another time: %v", err)
	}

	other, err := os.ReadFile(filepath.Join(found(t, "a").dir, CAKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	if p, err := ProveCopy(other, time.Now()); err != nil || !errors.Is(b.CheckCopy(p), ErrCopy) {
		t.Errorf("another cluster's key: %v", err)
	}
	cert, err := os.ReadFile(filepath.Join(s.dir, caCertFile))
	if err != nil {
		t.Fatal(err)
	}
	for what, text := range map[string][]byte{"cut off": text[:len(text)/2], "empty": nil, "the certificate": cert} {
		if _, err := ProveCopy(text, time.Now()); !errors.Is(err, ErrCopy) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := ProveCopy(cert, time.Now()); !strings.Contains(err.Error(), "holds a certificate") {
		t.Errorf("the certificate: %v", err)
	}

	// The key itself is none, by whatever way.
	link := filepath.Join(t.TempDir(), "copy")
	if err := os.Symlink(key, link); err != nil {
		t.Fatal(err)
	}
	if !s.id.IsKey(link) || s.id.IsKey(filepath.Join(s.dir, caCertFile)) || s.id.IsKey("/nowhere") {
		t.Error("the key is taken for a copy, or the other way round")
	}
}
