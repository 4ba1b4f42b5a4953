package pki

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// The join protocol uses TLS without a client certificate. It has one request and one response, each a JSON object
// preceded by its length as a little-endian u32.
//
//	joiner -> issuer   {"secret", "csr", "name"}     after the joiner has checked the issuer against the token
//	issuer -> joiner   {"certificate", "ca", ...} or {"refused"}
const (
	maxJoinBytes = 64 << 10
	// JoinTimeout bounds a join on both sides, from the first byte to the last.
	JoinTimeout = 15 * time.Second
)

type joinRequest struct {
	Secret []byte `json:"secret"`
	CSR    []byte `json:"csr"` // DER; only its public key is used
	Name   string `json:"name"`
}

type joinResponse struct {
	Refused     string  `json:"refused,omitempty"`
	Certificate []byte  `json:"certificate,omitempty"` // DER
	CA          []byte  `json:"ca,omitempty"`          // DER
	Cluster     Cluster `json:"cluster,omitzero"`
	Issuer      string  `json:"issuer,omitempty"`
}

// Issuer admits machines to the cluster. It needs the CA key.
type Issuer struct {
	dir     string
	id      *Identity
	cluster Cluster
	tokens  *tokenStore

	mu   sync.Mutex
	ca   *CA         // nil until the key has been loaded
	file fs.FileInfo // ca.key when it was loaded

	// Seeds returns the members that a joiner contacts first. GossipKey, if set, returns the current gossip key.
	Seeds     func() []Seed
	GossipKey func() []byte
	// Admit is called before a certificate is signed, and records the admission. An error rejects the join. The joiner
	// learns the reason if the error wraps ErrTaken.
	Admit func(name string, role Role) error
	// Refused is called for rejected joins. It is rate limited: suppressed counts the calls that were suppressed.
	Refused func(from, name string, err error, suppressed int)
	limiter joinLimiter
}

// NewIssuer returns this machine's issuer, with ErrNoIssuer if the CA key is missing.
func NewIssuer(dir string, id *Identity, c *Cluster) (*Issuer, error) {
	i := OpenIssuer(dir, id, c)
	return i, i.Ready()
}

// OpenIssuer is like NewIssuer, but the CA key may be installed later.
func OpenIssuer(dir string, id *Identity, c *Cluster) *Issuer {
	return &Issuer{dir: dir, id: id, cluster: *c, tokens: newTokenStore(dir)}
}

// Ready returns an error if this machine cannot sign certificates now: ErrNoIssuer if the CA key is missing.
func (i *Issuer) Ready() error {
	_, err := i.authority()
	return err
}

// authority returns the CA, and reloads it if the key file has changed.
func (i *Issuer) authority() (*CA, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	info, err := os.Stat(filepath.Join(i.dir, CAKeyFile))
	if err == nil && i.ca != nil && !fileChanged(info, i.file) {
		return i.ca, nil
	}
	i.ca = nil
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoKey
	}
	if err != nil {
		return nil, err
	}
	ca, err := LoadCA(i.dir)
	if err != nil {
		return nil, err
	}
	i.ca, i.file = ca, info
	return ca, nil
}

// Issue creates a single-use token for the named machine, and returns it with its expiry time.
func (i *Issuer) Issue(name string, role Role, address string, valid time.Duration) (Token, time.Time, error) {
	if !role.Valid() {
		return Token{}, time.Time{}, fmt.Errorf("role %q: %q or %q", role, RoleHost, RoleWitness)
	}
	if err := i.Ready(); err != nil {
		return Token{}, time.Time{}, fmt.Errorf("issue a token: %w", err)
	}
	secret, expires, err := i.tokens.issue(name, role, valid)
	if err != nil {
		return Token{}, time.Time{}, fmt.Errorf("issue a token: %w", err)
	}
	return Token{CAFingerprint: i.id.CAFingerprint(), Address: address, Secret: secret}, expires, nil
}

// joinConfig returns the TLS configuration for joiners, which have no certificate yet.
func (id *Identity) joinConfig() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.certificate(), nil },
		NextProtos:             []string{ALPNJoin},
		SessionTicketsDisabled: true,
	}
}

// MuxConfig returns the TLS configuration of the cluster port. Members may use any protocol in alpn. Joiners may use
// only the join protocol, and only while joins returns true. A member with a revoked certificate completes an ALPNRPC
// handshake so that it can be notified: the caller must check Current, and respond to such a peer with nothing but that
// error.
func (id *Identity) MuxConfig(joins func() bool, alpn ...string) *tls.Config {
	members := id.ServerConfig(alpn...)
	joiners := id.joinConfig()
	verify := members.VerifyConnection
	members.VerifyConnection = func(s tls.ConnectionState) error {
		err := verify(s)
		if s.NegotiatedProtocol == ALPNRPC && errors.Is(err, ErrRevoked) {
			return nil
		}
		return err
	}
	c := members.Clone()
	c.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if len(h.SupportedProtos) == 1 && h.SupportedProtos[0] == ALPNJoin && joins() {
			return joiners, nil
		}
		return members, nil
	}
	return c
}

// Serve handles one join request on a connection that has completed its handshake, and closes the connection.
func (i *Issuer) Serve(conn net.Conn) error {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(JoinTimeout)); err != nil {
		return err
	}
	var q joinRequest
	if err := readJSON(conn, &q); err != nil {
		return fmt.Errorf("join request from %v: %w", conn.RemoteAddr(), err)
	}
	a, err := i.admit(q)
	if err != nil {
		i.reportRefused(conn.RemoteAddr(), q.Name, err)
		if werr := i.limiter.wait(conn, err); werr != nil {
			return errors.Join(err, werr)
		}
		if werr := writeJSON(conn, joinResponse{Refused: publicReason(err)}); werr != nil {
			return errors.Join(err, werr)
		}
		return fmt.Errorf("join request of %q from %v: %w", q.Name, conn.RemoteAddr(), err)
	}
	return writeJSON(conn, *a)
}

// publicReason returns the error text that is safe to send to an unauthenticated client.
func publicReason(err error) string {
	if n, ok := errors.AsType[*nameError](err); ok {
		return n.Error()
	}
	for _, public := range []error{ErrToken, ErrTaken} {
		if errors.Is(err, public) {
			return public.Error()
		}
	}
	return "the issuing host can't admit members now; see its log"
}

type nameError struct{ asked, issued string }

func (e *nameError) Error() string {
	return fmt.Sprintf("the token was issued for %q, but this machine is called %q; it is now used up, so issue a new one", e.issued, e.asked)
}

func (i *Issuer) admit(q joinRequest) (*joinResponse, error) {
	ca, err := i.authority()
	if err != nil {
		return nil, err
	}
	if len(q.Secret) != secretBytes {
		return nil, ErrToken
	}
	st, err := i.tokens.redeem(q.Secret)
	if err != nil {
		return nil, err
	}
	if st.Name != q.Name {
		return nil, &nameError{asked: q.Name, issued: st.Name}
	}
	csr, err := x509.ParseCertificateRequest(q.CSR)
	if err != nil {
		return nil, fmt.Errorf("the certificate request: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("the certificate request: %w", err)
	}
	if i.Admit != nil {
		if err := i.Admit(st.Name, st.Role); err != nil {
			return nil, err
		}
	}
	der, err := ca.sign(csr.PublicKey, st.Name, st.Role)
	if err != nil {
		return nil, err
	}
	c := Cluster{ID: i.cluster.ID, GossipKey: i.cluster.GossipKey, Name: st.Name, Role: st.Role}
	if i.Seeds != nil {
		c.Seeds = i.Seeds()
	}
	if i.GossipKey != nil {
		c.GossipKey = i.GossipKey()
	}
	return &joinResponse{Certificate: der, CA: ca.cert.Raw, Cluster: c, Issuer: i.id.Name()}, nil
}

// Join adds this machine to a cluster. It authenticates the token's issuer, requests a certificate and stores the
// result in dir. issuer is the name of the host that admitted it. A member whose certificate has expired gets a new one
// this way, and keeps the rest of its state.
func Join(ctx context.Context, dir, name, token string) (c *Cluster, issuer string, err error) {
	t, err := ParseToken(token)
	if err != nil {
		return nil, "", err
	}
	ended, err := expiredMembership(dir, t)
	if err != nil {
		return nil, "", err
	}
	if ended == nil {
		if err := prepareDir(dir); err != nil {
			return nil, "", err
		}
	}
	key, err := newKey()
	if err != nil {
		return nil, "", err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	if err != nil {
		return nil, "", fmt.Errorf("create the certificate request: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, JoinTimeout)
	defer cancel()
	d := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ALPNJoin},
		InsecureSkipVerify: true, // the CA is pinned below
		VerifyConnection:   verifyIssuer(t.CAFingerprint),
	}}
	conn, err := d.DialContext(ctx, "tcp", t.Address)
	if err != nil {
		if !errors.Is(err, ErrPeer) {
			err = fmt.Errorf("%w: check that its daemon is running (`systemctl status pollux`) and that no firewall blocks it", err)
		}
		return nil, "", fmt.Errorf("reach the issuing host: %w", err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if err := writeJSON(conn, joinRequest{Secret: t.Secret, CSR: csr, Name: name}); err != nil {
		return nil, "", fmt.Errorf("ask the issuing host: %w", err)
	}
	var a joinResponse
	if err := readJSON(conn, &a); err != nil {
		return nil, "", fmt.Errorf("the issuing host's response: %w", err)
	}
	if a.Refused != "" {
		return nil, "", fmt.Errorf("the issuing host refuses: %s", a.Refused)
	}
	if ended != nil && a.Cluster.Role != ended.Role {
		return nil, "", fmt.Errorf("the token is for a %s, but this machine is a %s; it is now used up, so issue one with --role %s", a.Cluster.Role, ended.Role, ended.Role)
	}
	keep := func() error {
		if err := writeKey(filepath.Join(dir, hostKeyFile), key); err != nil {
			return err
		}
		return writeFile(filepath.Join(dir, hostCertFile), encodeCert(a.Certificate), 0o644)
	}
	if ended != nil {
		keep = func() error { return replacePair(dir, key, a.Certificate) }
	}
	if err := a.store(dir, t, name, key.PublicKey.Equal, keep); err != nil {
		return nil, "", err
	}
	_, err = loadPair(dir)
	return &a.Cluster, a.Issuer, err
}

// expiredMembership returns the stored cluster if this machine's certificate has expired, and nil otherwise. It returns
// ErrExists if the token is for another cluster.
func expiredMembership(dir string, t Token) (*Cluster, error) {
	if _, err := Load(dir); !errors.Is(err, ErrExpired) {
		return nil, nil // not a member, or prepareDir will report that it is one
	}
	ca, err := readCert(filepath.Join(dir, caCertFile))
	if err != nil {
		return nil, err
	}
	if Fingerprint(ca) != t.CAFingerprint {
		return nil, fmt.Errorf("%w, and the token is for another one: move %s away to leave it permanently", ErrExists, filepath.Dir(dir))
	}
	return LoadCluster(dir)
}

// verifyPinned accepts a member that presents the CA certificate with the given fingerprint, and a certificate signed
// by it.
func verifyPinned(fingerprint string) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		for _, ca := range s.PeerCertificates {
			if !ca.IsCA || Fingerprint(ca) != fingerprint {
				continue
			}
			id := &Identity{ca: ca, roots: x509.NewCertPool()}
			id.roots.AddCert(ca)
			_, err := id.Verify(s.PeerCertificates[0])
			return err
		}
		return fmt.Errorf("%w: it does not belong to the cluster of the token", ErrPeer)
	}
}

// store validates the response against the request and saves it.
func (a *joinResponse) store(dir string, t Token, name string, isOurs func(crypto.PublicKey) bool, keep func() error) error {
	ca, err := x509.ParseCertificate(a.CA)
	if err != nil {
		return fmt.Errorf("the CA's certificate in the response: %w", err)
	}
	if Fingerprint(ca) != t.CAFingerprint {
		return errors.New("the response holds another CA than the token names")
	}
	cert, err := x509.ParseCertificate(a.Certificate)
	if err != nil {
		return fmt.Errorf("the certificate in the response: %w", err)
	}
	id := &Identity{ca: ca, roots: x509.NewCertPool()}
	id.roots.AddCert(ca)
	p, err := id.Verify(cert)
	if err != nil {
		return fmt.Errorf("the certificate in the response: %w", err)
	}
	if p.Name != name || !isOurs(cert.PublicKey) || a.Cluster.Name != name || a.Cluster.Role != p.Role || len(a.Cluster.GossipKey) != 32 || a.Cluster.ID == "" {
		return errors.New("the response is not for this machine")
	}
	if err := writeFile(filepath.Join(dir, caCertFile), encodeCert(a.CA), 0o644); err != nil {
		return err
	}
	if err := keep(); err != nil {
		return err
	}
	a.Cluster.Founder = false
	return a.Cluster.Store(dir)
}

// verifyIssuer accepts a host of the cluster whose CA has the given fingerprint.
func verifyIssuer(fingerprint string) func(tls.ConnectionState) error {
	cluster := verifyPinned(fingerprint)
	return func(s tls.ConnectionState) error {
		if err := cluster(s); err != nil {
			return err
		}
		p, err := PeerOf(s)
		if err == nil && p.Role != RoleHost {
			err = fmt.Errorf("%w: %s is not a host and can't admit members", ErrPeer, p.Name)
		}
		return err
	}
}

func writeJSON(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	_, err = w.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readJSON(r io.Reader, v any) error {
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return err
	}
	n := binary.LittleEndian.Uint32(h[:])
	if n > maxJoinBytes {
		return fmt.Errorf("a message of %d bytes; the limit is %d", n, maxJoinBytes)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("decode: %w", err)
	}
	return nil
}
