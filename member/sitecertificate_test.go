package member

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// newSiteCertificate writes a certificate that signs itself, as a small site makes one, and returns who trusts it.
func newSiteCertificate(t *testing.T, chain, key, name string) *x509.CertPool {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(90 * 24 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	for path, b := range map[string][]byte{chain: text, key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})} {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return pool
}

// Browsers that know nothing of the cluster trust a member that has a site certificate. Clients with a token, and
// clients that know the cluster's CA, work as before.
func TestACertificateOfTheSitesOwn(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	const name = "pollux-a.example.org"
	a.cfg.APIAddress, a.cfg.APIName = freeAddress(t), name
	a.cfg.APICertificateFile, a.cfg.APIKeyFile = filepath.Join(dir, "fullchain.pem"), filepath.Join(dir, "privkey.pem")
	known := newSiteCertificate(t, a.cfg.APICertificateFile, a.cfg.APIKeyFile, name)
	if err := a.cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	page := "https://" + a.cfg.PageAddress()
	visit := func(known *x509.CertPool) (policy string, err error) {
		tr := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: known}, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, a.cfg.APIAddress) // what the site's DNS does
		}}
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, page+"/assets/icon.svg", nil)
		if err != nil {
			return "", err
		}
		resp, err := (&http.Client{Transport: tr}).Do(r)
		if err != nil {
			return "", err
		}
		return resp.Header.Get("Content-Security-Policy"), resp.Body.Close()
	}
	a.eventually("its pages are trusted, and others find it by its name", func() bool {
		policy, err := visit(known)
		return err == nil && strings.Contains(policy, " "+page)
	})
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Viewer})
	if err != nil {
		t.Fatal(err)
	}
	c, err := console.NewUserClient("a@"+a.cfg.APIAddress, u.Token)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Status(ctx); err != nil {
		t.Errorf("pollux --api: %v", err)
	}
	if status := a.browser()("GET", "/status", u.Token, nil, nil); status != http.StatusOK {
		t.Errorf("a client that knows the cluster's CA: %d", status)
	}

	renewed := newSiteCertificate(t, a.cfg.APICertificateFile, a.cfg.APIKeyFile, name)
	a.eventually("the renewed one is shown", func() bool { _, err := visit(renewed); return err == nil })
	if err := os.Remove(a.cfg.APIKeyFile); err != nil {
		t.Fatal(err)
	}
	a.eventually("the problem is reported", func() bool {
		alarm := a.alarm(alarms.APICertificate, "a")
		return alarm != nil && strings.Contains(alarm.Text, "privkey.pem: no such file")
	})
	if _, err := visit(renewed); err != nil {
		t.Errorf("without its key's file: %v", err)
	}
}
