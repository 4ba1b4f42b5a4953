package deliver

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// A log server requires a client certificate. With TLS 1.3 it reports that after the handshake, and nothing counts as
// delivered then.
func TestSyslogWithACertificateOfThisSide(t *testing.T) {
	web := httptest.NewTLSServer(nil) // which has a certificate, for both sides here
	defer web.Close()
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	came := make(chan string, 10)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func(c net.Conn) {
				defer c.Close()
				line, _ := bufio.NewReader(c).ReadString(']')
				came <- line
			}(c)
		}
	}()
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	r := alert.Receiver{Settings: alert.Settings{Name: "siem", Kind: alert.Syslog, Server: l.Addr().String(), Security: alert.TLS, CA: certificate}}
	if err := Send(t.Context(), r, letter()); err == nil || !strings.Contains(err.Error(), "--certificate") {
		t.Errorf("without a certificate: %v", err)
	}
	<-came
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	r.Certificate, r.Key = certificate, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	if err := Send(t.Context(), r, letter()); err != nil {
		t.Error(err)
	}
	if line := <-came; !strings.Contains(line, `guest="ehr"`) {
		t.Errorf("%q came", line)
	}
}
