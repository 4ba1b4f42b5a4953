package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// Role is the kind of member that a certificate authorizes.
type Role string

const (
	RoleHost    Role = "host"
	RoleWitness Role = "witness"
)

// Valid reports whether r is a known role.
func (r Role) Valid() bool { return r == RoleHost || r == RoleWitness }

// Names of the files in a PKI directory.
const (
	caCertFile   = "ca.crt"
	CAKeyFile    = "ca.key"
	hostCertFile = "host.crt"
	hostKeyFile  = "host.key"
	clusterFile  = "cluster.json"
	tokensFile   = "tokens.json"
)

const (
	caValidity   = 30 * 365 * 24 * time.Hour
	hostValidity = 10 * 365 * 24 * time.Hour
)

var (
	// ErrExists means that the machine already belongs to a cluster.
	ErrExists = errors.New("this machine belongs to a cluster already")
	// ErrNoIssuer means that the CA key is not on this machine.
	ErrNoIssuer = errors.New("the CA's key is not on this machine")
)

var errNoKey = fmt.Errorf("%w: use the host that created the cluster, or copy its %s here", ErrNoIssuer, CAKeyFile)

// CA signs certificates.
type CA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// LoadCA reads the CA certificate and key. It returns ErrNoIssuer if the key is missing.
func LoadCA(dir string) (*CA, error) {
	cert, err := readCert(filepath.Join(dir, caCertFile))
	if err != nil {
		return nil, err
	}
	key, err := readKey(filepath.Join(dir, CAKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoKey
	}
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return nil, fmt.Errorf("%s does not belong to %s in %s", CAKeyFile, caCertFile, dir)
	}
	return &CA{cert: cert, key: key}, nil
}

// certNotBefore is the start of every certificate's validity. Using the time of issue would lock members out if the
// clock was ahead then and has since been corrected.
var certNotBefore = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func newCA(clusterID string) (*CA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create the CA's key: %w", err)
	}
	t := &x509.Certificate{
		SerialNumber:          serial(),
		Subject:               pkix.Name{Organization: []string{"Pollux"}, CommonName: "Pollux cluster " + clusterID},
		NotBefore:             certNotBefore,
		NotAfter:              time.Now().Add(caValidity),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the CA's certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse the CA's certificate: %w", err)
	}
	return &CA{cert: cert, key: key}, nil
}

// sign issues a certificate for a public key. The CA chooses the name and role.
func (ca *CA) sign(public any, name string, role Role) ([]byte, error) {
	return ca.signFor(public, Peer{Name: name, Role: role})
}

// signFor is like sign for a peer that may already have a certificate, which the new one renews.
func (ca *CA) signFor(public any, p Peer) ([]byte, error) {
	name, role := p.Name, p.Role
	key, ok := public.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the key to certify must be ECDSA on P-256")
	}
	notAfter := time.Now().Add(hostValidity)
	if notAfter.After(ca.cert.NotAfter) {
		notAfter = ca.cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber:          serial(),
		Subject:               pkix.Name{Organization: []string{"Pollux"}, OrganizationalUnit: []string{string(role)}, CommonName: name, SerialNumber: p.JoinSerial()},
		DNSNames:              []string{name},
		NotBefore:             certNotBefore,
		NotAfter:              notAfter,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca.cert, key, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %s: %w", name, err)
	}
	return der, nil
}

// Fingerprint returns the SHA-256 of a certificate in hexadecimal.
func Fingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}

// serial returns a random 127-bit number, never 0.
func serial() *big.Int {
	var b [16]byte
	rand.Read(b[:]) // never fails
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}

func newKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create a key: %w", err)
	}
	return key, nil
}

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func writeKey(path string, key *ecdsa.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("encode a key: %w", err)
	}
	return writeFile(path, encodeKey(der), 0o600)
}

func encodeKey(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func writeFile(path string, b []byte, mode fs.FileMode) error {
	if err := renameio.WriteFile(path, b, mode, renameio.IgnoreUmask()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func readCert(path string) (*x509.Certificate, error) {
	b, err := textfile.ReadFile(path, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	return parseCert(b, path)
}

func parseCert(b []byte, what string) (*x509.Certificate, error) {
	block, _ := pem.Decode(b)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, fmt.Errorf("%s holds no certificate", what)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return cert, nil
}

func readKey(path string) (*ecdsa.PrivateKey, error) {
	b, err := textfile.ReadFile(path, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	return parseKey(b, path)
}

func parseKey(b []byte, what string) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(b)
	if block == nil {
		return nil, fmt.Errorf("%s holds no key", what)
	}
	if block.Type == "CERTIFICATE" {
		return nil, fmt.Errorf("%s holds a certificate, and no key", what)
	}
	k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s holds a key of another kind (%T)", what, k)
	}
	return key, nil
}
