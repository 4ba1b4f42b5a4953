package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// issued is a certificate with its key, as a site's CA makes it.
type issued struct {
	cert *x509.Certificate
	key  crypto.Signer
}

var serialNumber int64

func certificate(t *testing.T, by *issued, change func(*x509.Certificate)) *issued {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return certify(t, by, key, change)
}

func certify(t *testing.T, by *issued, key crypto.Signer, change func(*x509.Certificate)) *issued {
	t.Helper()
	serialNumber++
	c := &x509.Certificate{
		SerialNumber: big.NewInt(serialNumber), Subject: pkix.Name{CommonName: "a.example.org"}, DNSNames: []string{"a.example.org"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(90 * 24 * time.Hour), BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if change != nil {
		change(c)
	}
	if by == nil {
		by = &issued{c, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, by.cert, key.Public(), by.key)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return &issued{c, key}
}

func authority(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.Subject, c.DNSNames, c.IsCA, c.ExtKeyUsage, c.KeyUsage = pkix.Name{CommonName: name}, nil, true, nil, x509.KeyUsageCertSign
	}
}

func chainText(all ...*issued) (b []byte) {
	for _, c := range all {
		b = append(b, encodeCert(c.cert.Raw)...)
	}
	return b
}

func keyText(t *testing.T, key crypto.Signer) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return encodeKey(der)
}

func write(t *testing.T, path string, b []byte, mode os.FileMode) {
	t.Helper()
	if err := writeFile(path, b, mode); err != nil {
		t.Fatal(err)
	}
}

func TestWhatASiteCertificateMustBe(t *testing.T) {
	root := certificate(t, nil, authority("Root"))
	middle := certificate(t, root, authority("Middle"))
	leaf := certificate(t, middle, nil)
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	key, chain := keyText(t, leaf.key), chainText(leaf, middle)
	old := certificate(t, middle, func(c *x509.Certificate) {
		c.NotBefore, c.NotAfter = time.Now().Add(-48*time.Hour), time.Now().Add(-time.Hour)
	})
	later := certificate(t, middle, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) })
	client := certificate(t, middle, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} })
	sec1, err := x509.MarshalECPrivateKey(leaf.key.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		chain, key []byte
		want       string // of the error; empty: it is good
	}{
		"good":                   {chain, key, ""},
		"with the root":          {chainText(leaf, middle, root), key, ""},
		"of the CA directly":     {chainText(leaf), key, ""},
		"both in one file":       {append(append([]byte{}, key...), chain...), append(append([]byte{}, chain...), key...), ""},
		"key as openssl ecparam": {chain, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: sec1}), ""},
		"saved by an editor":     {append([]byte("\xef\xbb\xbf"), bytes.ReplaceAll(chain, []byte("\n"), []byte("\r\n"))...), append([]byte("\xef\xbb\xbf"), key...), ""},
		"cat without a line end": {append(bytes.TrimSpace(chainText(leaf)), chainText(middle)...), key, ""},
		"damaged":                {append(bytes.Replace(chainText(leaf), []byte("M"), []byte("@"), 1), chainText(middle)...), key, "only 1 of 2 certificates can be read"},
		"another key":            {chain, keyText(t, root.key), "does not belong to the certificate"},
		"the issuer first":       {chainText(middle, leaf), key, "wrong order, the server's is number 2"},
		"the root before":        {chainText(leaf, root, middle), key, "wrong order, or one is missing: number 1 was issued by CN=Middle, and number 2 is that of CN=Root"},
		"DER":                    {leaf.cert.Raw, key, "`openssl x509 -inform der"},
		"no certificate":         {key, key, "holds no certificate"},
		"empty":                  {nil, nil, "holds no certificate"},
		"no key":                 {chain, chain, "holds no key"},
		"a passphrase":           {chain, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}), "passphrase"},
		"an old passphrase":      {chain, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("x")}), "passphrase"},
		"a key cut off":          {chain, encodeKey([]byte("x")), "can't be read"},
		"a certificate cut off":  {encodeCert(leaf.cert.Raw[:100]), key, "certificate 1"},
		"a short key":            {chain, keyText(t, small), "browsers don't accept this key type"},
		"a kind browsers lack":   {chain, keyText(t, edwards), "browsers don't accept this key type"},
		"ended":                  {chainText(old, middle), keyText(t, old.key), "expired on"},
		"not good yet":           {chainText(later, middle), keyText(t, later.key), "not valid before"},
		"for clients":            {chainText(client, middle), keyText(t, client.key), "not for servers"},
	} {
		got, err := validateChain(SiteFiles{Chain: "chain.pem", Key: "key.pem"}, c.chain, c.key, time.Now())
		if c.want == "" {
			if err != nil || !got.Leaf.Equal(leaf.cert) {
				t.Errorf("%s: %v", name, err)
			}
		} else if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// siteAPI is a member's API with a certificate of the site's own.
type siteAPI struct {
	*Site
	id    *Identity
	roots *x509.CertPool
	now   time.Time
	files SiteFiles
}

func newSite(t *testing.T, root *issued) *siteAPI {
	t.Helper()
	dir := t.TempDir()
	if _, _, err := Found(dir, "a"); err != nil {
		t.Fatal(err)
	}
	id, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := t.TempDir()
	for _, dir := range []string{files, filepath.Dir(files)} { // they would keep others from the key
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s := &siteAPI{id: id, roots: x509.NewCertPool(), now: time.Now(), files: SiteFiles{filepath.Join(files, "chain.pem"), filepath.Join(files, "key.pem"), "a.example.org"}}
	s.roots.AddCert(root.cert)
	return s
}

func (s *siteAPI) open() {
	s.Site = openSite(s.files, func() time.Time { return s.now })
	s.id.SetSite(s.Site)
}

// call connects to the API, and returns the serial number of the certificate that it shows.
func (s *siteAPI) call(t *testing.T, as *tls.Config) (string, error) {
	t.Helper()
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	server := tls.Server(there, s.id.APIConfig())
	go func() { _ = server.Handshake() }()
	client := tls.Client(here, as)
	if err := client.Handshake(); err != nil {
		return "", err
	}
	return client.ConnectionState().PeerCertificates[0].SerialNumber.String(), nil
}

// browser is one that trusts the site's CA alone.
func (s *siteAPI) browser(name string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: s.roots, ServerName: name, NextProtos: []string{"h2", "http/1.1"}}
}

func TestBrowsersGetTheSitesCertificate(t *testing.T) {
	root := certificate(t, nil, authority("Root"))
	s := newSite(t, root)
	first := certificate(t, root, nil)
	write(t, s.files.Chain, chainText(first), 0o644)
	write(t, s.files.Key, keyText(t, first.key), 0o600)
	s.open()
	shows := func(want *issued) {
		t.Helper()
		s.reloadIfChanged()
		if got, err := s.call(t, s.browser("a.example.org")); err != nil || got != want.cert.SerialNumber.String() {
			t.Errorf("a browser gets %s, %v; want %v", got, err, want.cert.SerialNumber)
		}
		// Clients of all versions ask for the member by its name, and trust the cluster's CA.
		if _, err := s.call(t, APIClientConfig(s.id.CAFingerprint(), "a")); err != nil {
			t.Errorf("pollux --api: %v", err)
		}
	}
	hasProblem := func(subject, want string) {
		t.Helper()
		s.reloadIfChanged()
		if got := textAbout(s, subject); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", subject, got, want)
		}
	}
	shows(first)
	if all := s.Faults(); len(all) != 0 {
		t.Error(all)
	}

	// An ACME client writes one file after the other.
	second := certificate(t, root, nil)
	write(t, s.files.Chain, chainText(second), 0o644)
	shows(first)
	hasProblem("api certificate", "")
	write(t, s.files.Key, keyText(t, second.key), 0o600)
	shows(second)

	// What can't be used is not loaded, and is reported.
	if err := os.Chmod(s.files.Key, 0o644); err != nil {
		t.Fatal(err)
	}
	shows(second)
	s.now = s.now.Add(mismatchGrace)
	hasProblem("api certificate", "the key")
	if err := s.Check(); err == nil || !strings.Contains(err.Error(), "world-readable") {
		t.Error(err)
	}
	if err := os.Chmod(s.files.Key, 0o600); err != nil {
		t.Fatal(err)
	}
	hasProblem("api certificate", "")
	if err := os.Remove(s.files.Chain); err != nil {
		t.Fatal(err)
	}
	shows(second)
	s.now = s.now.Add(mismatchGrace)
	hasProblem("api certificate", "The old one stays in use until")

	// Its expiry is reported in time.
	s.now = second.cert.NotAfter.Add(-14 * 24 * time.Hour)
	hasProblem("api certificate ends", "expires on")
	s.now = second.cert.NotAfter.Add(time.Hour)
	hasProblem("api certificate ends", "expired on")
	shows(second)
	s.now = second.cert.NotAfter.Add(-20 * 24 * time.Hour)
	hasProblem("api certificate ends", "") // its renewal is only ten days late
}

// Without a good certificate from the beginning, the API is there as ever.
func TestABadSiteCertificateTakesNothingAway(t *testing.T) {
	root := certificate(t, nil, authority("Root"))
	s := newSite(t, root)
	s.open()
	s.reloadIfChanged()
	if _, err := s.call(t, APIClientConfig(s.id.CAFingerprint(), "a")); err != nil {
		t.Error(err)
	}
	if _, err := s.call(t, s.browser("a.example.org")); err == nil {
		t.Error("the browser does not warn of the cluster's certificate")
	}
	if got := textAbout(s, "api certificate"); !strings.Contains(got, "chain.pem: no such file") || !strings.Contains(got, "Browsers get the cluster's own") {
		t.Error(got)
	}
	// As soon as there is one it is taken.
	other := certificate(t, root, func(c *x509.Certificate) { c.DNSNames = []string{"b.example.org", "pollux.example.org"} })
	write(t, s.files.Key, keyText(t, other.key), 0o600)
	write(t, s.files.Chain, chainText(other), 0o644)
	s.reloadIfChanged()
	if got, err := s.call(t, s.browser("pollux.example.org")); err != nil || got != other.cert.SerialNumber.String() {
		t.Error(got, err)
	}
	if got := textAbout(s, "api certificate names"); !strings.Contains(got, "is not for a.example.org") || !strings.Contains(got, "b.example.org, pollux.example.org") {
		t.Error(got)
	}
}

// ACME clients have closed the directory, and not the key.
func TestAKeyInAClosedDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "archive")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "key.pem")
	write(t, path, nil, 0o644)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if worldReadable(path, info) {
		t.Error("others can't enter the directory")
	}
	var noSite *Site
	if noSite.Faults() != nil {
		t.Error("there is no certificate, and it has faults")
	}
}

// textAbout returns the text of a subject's fault, or "" if there is none.
func textAbout(s interface{ Faults() []alarms.Fault }, subject string) string {
	all := s.Faults()
	if i := slices.IndexFunc(all, func(o alarms.Fault) bool { return o.Code == alarms.APICertificate && o.Subject == subject }); i >= 0 {
		return all[i].Text
	}
	return ""
}
