package parts

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	_ "embed"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// WaitTimeout is the timeout for servers that start and write on a busy machine.
const WaitTimeout = time.Minute

// Server is a process that runs until the test ends, and its output.
type Server struct{ lines chan string }

// Start starts a server.
func Start(t testing.TB, cmd *exec.Cmd) *Server {
	t.Helper()
	out, w := io.Pipe()
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait(); w.Close() })
	s := &Server{make(chan string, 10000)}
	go func() {
		for r := bufio.NewScanner(out); r.Scan(); {
			s.lines <- r.Text()
		}
	}()
	return s
}

// Until returns what is printed up to a line that has a text.
func (s *Server) Until(t testing.TB, text string, limit time.Duration) string {
	t.Helper()
	var all strings.Builder
	for late := time.After(limit); ; {
		select {
		case l := <-s.lines:
			fmt.Fprintln(&all, l)
			if strings.Contains(l, text) {
				return all.String()
			}
		case <-late:
			t.Fatalf("%q does not come; there is:\n%s", text, all.String())
		}
	}
}

// Certificate writes cert.pem and key.pem for a server at this address. The certificate has signed itself, and is returned too.
func Certificate(t testing.TB, dir string, at net.IP) (text string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "receiver"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{at}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	for name, text := range map[string]string{"cert.pem": text, "key.pem": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return text
}

//go:embed mail.py
var mail string

// Mail starts a mail server with STARTTLS, which prints each mail that it gets. Its user is pollux, with the password "right". command makes
// the process, on whatever machine has the address. certificate is that of the server.
func Mail(t testing.TB, command func(argv ...string) *exec.Cmd, at net.IP, port string) (s *Server, certificate string) {
	t.Helper()
	dir := t.TempDir()
	certificate = Certificate(t, dir, at)
	// Debian's Python has Debian's packages.
	s = Start(t, command("/usr/bin/python3", "-c", mail, at.String(), port, filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")))
	s.Until(t, "READY", WaitTimeout)
	return s, certificate
}
