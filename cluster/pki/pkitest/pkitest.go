// Package pkitest creates clusters and joins machines to them, for tests of communication between members.
package pkitest

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// Founder is the first member of a cluster.
type Founder struct {
	*pki.Identity
	Dir     string // PKI directory
	Cluster *pki.Cluster
	Issuer  *pki.Issuer
}

// Found creates a cluster.
func Found(t testing.TB, name string) *Founder {
	t.Helper()
	dir := t.TempDir()
	c, _, err := pki.Found(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	id := load(t, dir)
	issuer, err := pki.NewIssuer(dir, id, c)
	if err != nil {
		t.Fatal(err)
	}
	return &Founder{Identity: id, Dir: dir, Cluster: c, Issuer: issuer}
}

// Join adds a machine to the cluster. The founder must be listening at address.
func (f *Founder) Join(t testing.TB, address, name string, role pki.Role) *pki.Identity {
	t.Helper()
	token, _, err := f.Issuer.Issue(name, role, address, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if _, _, err := pki.Join(t.Context(), dir, name, token.String()); err != nil {
		t.Fatal(err)
	}
	return load(t, dir)
}

func load(t testing.TB, dir string) *pki.Identity {
	t.Helper()
	id, err := pki.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return id
}
