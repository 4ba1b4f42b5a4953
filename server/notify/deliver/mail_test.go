package deliver

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// post is a mail server. It stops to answer at the command hangs.
type post struct {
	hangs string
	hung  chan struct{} // closed then
	// offers are the ways to log in; none: PLAIN. Only PLAIN and LOGIN are of use.
	offers string
	// answers are other answers than the usual ones, by the beginning of a line. After a 421 the connection ends.
	answers map[string]string
	// most is how many mails it accepts over a connection; 0: any number.
	most int

	mu            sync.Mutex
	receivedLines []string
}

func (p *post) serve(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go p.talk(c)
	}
}

func (p *post) talk(c net.Conn) {
	defer c.Close()
	fmt.Fprint(c, "220 mail.example\r\n")
	data, mails := false, 0
	for lines := bufio.NewScanner(c); lines.Scan(); {
		line := lines.Text()
		p.mu.Lock()
		p.receivedLines = append(p.receivedLines, line)
		p.mu.Unlock()
		word, rest, _ := strings.Cut(line, " ")
		answer := "250 well"
		for begin, other := range p.answers {
			if !data && strings.HasPrefix(line, begin) {
				answer = other
			}
		}
		switch {
		case data && line != ".":
			continue
		case p.hangs != "" && word == p.hangs:
			close(p.hung)
			lines.Scan() // until the other side has had enough
			return
		case answer != "250 well":
		case word == "EHLO":
			answer = "250-mail.example\r\n250-SMTPUTF8\r\n250 AUTH " + cmp.Or(p.offers, "PLAIN")
		case word == "AUTH" && rest == "LOGIN":
			fmt.Fprint(c, "334 VXNlcm5hbWU6\r\n")
			lines.Scan()
			fmt.Fprint(c, "334 UGFzc3dvcmQ6\r\n")
			lines.Scan()
			answer = "235 welcome"
		case word == "AUTH" && strings.HasPrefix(rest, "PLAIN"):
			answer = "235 welcome"
		case word == "AUTH":
			answer = "535 5.7.3 Authentication unsuccessful"
		case word == "MAIL" && p.most > 0 && mails == p.most:
			answer = "421 4.7.0 too many mails in this connection"
		case word == "MAIL":
			mails++
		case word == "DATA":
			data, answer = true, "354 go on"
		case data:
			data = false
		}
		if fmt.Fprint(c, answer+"\r\n"); strings.HasPrefix(answer, "421") {
			return
		}
	}
}

// open has the server listen, and returns a receiver with a password there.
func (p *post) open(t *testing.T) alert.Receiver {
	t.Helper()
	web := httptest.NewTLSServer(nil) // which has a certificate
	t.Cleanup(web.Close)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go p.serve(l)
	r := mailTo(l, alert.TLS)
	r.User, r.Secret = `HOSPITAL\pollux`, "secret"
	r.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	return r
}

func (p *post) transcript() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.receivedLines, "\n")
}

func mailTo(l net.Listener, security string) alert.Receiver {
	return alert.Receiver{Settings: alert.Settings{
		Name: "night", Kind: alert.Email, Server: l.Addr().String(), Security: security, From: "pollux@hospital.example", To: []string{"ann@hospital.example", "bob@hospital.example"},
	}}
}

// Who can't be reached is named once, with the reason.
func TestAMailServerThatIsAway(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if err := Send(t.Context(), mailTo(l, alert.Plain), letter()); err == nil || strings.Count(err.Error(), "send mail through") != 1 || !strings.Contains(err.Error(), "refused") {
		t.Error(err)
	}
}

// A server that hangs keeps neither the daemon from ending nor a delivery beyond its time.
func TestAMailServerThatHangs(t *testing.T) {
	for _, at := range []string{"EHLO", "MAIL", "DATA"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		p := &post{hangs: at, hung: make(chan struct{})}
		go p.serve(l)
		ctx, end := context.WithCancel(t.Context())
		go func() { <-p.hung; end() }()
		began := time.Now()
		err = Send(ctx, mailTo(l, alert.Plain), letter())
		if took := time.Since(began); !errors.Is(err, context.Canceled) || took > timeout/2 {
			t.Errorf("%s: after %v: %v", at, took, err)
		}
	}
}

// A server that speaks TLS from the beginning gets the password in it, and a mail for each address.
func TestMailByTLS(t *testing.T) {
	p := &post{}
	r := p.open(t)
	ca := r.CA
	r.CA = ""
	if err := Send(t.Context(), r, letter()); err == nil || !strings.Contains(err.Error(), "--ca") {
		t.Errorf("an untrusted server: %v", err)
	}
	r.CA = ca
	if err := Send(t.Context(), r, letter()); err != nil {
		t.Fatal(err)
	}
	if all := p.transcript(); !strings.Contains(all, "AUTH PLAIN") || strings.Count(all, "\nRCPT TO:") != 2 || strings.Count(all, "ehr is down") < 2 || strings.Contains(all, "SMTPUTF8") {
		t.Errorf("the server has received\n%s", all)
	}
}

// A domain with an umlaut is written as all servers know it, and needs no server that knows others.
func TestADomainWithAnUmlaut(t *testing.T) {
	p := &post{}
	r := p.open(t)
	r.To = []string{"ann@klinik-münchen.example"}
	if err := Send(t.Context(), r, letter()); err != nil || !strings.Contains(p.transcript(), "RCPT TO:<ann@xn--klinik-mnchen-3ob.example>") || strings.Contains(p.transcript(), "SMTPUTF8") {
		t.Errorf("%v\n%s", err, p.transcript())
	}
}

// Servers offer ways to log in that do not work with their accounts. The password is right, and is taken on the plainest way.
func TestWaysToLogIn(t *testing.T) {
	for _, offers := range []string{"LOGIN", "GSSAPI NTLM LOGIN", "SCRAM-SHA-256 DIGEST-MD5 CRAM-MD5 NTLM PLAIN LOGIN"} {
		p := &post{offers: offers}
		if err := Send(t.Context(), p.open(t), letter()); err != nil {
			t.Errorf("%s: %v", offers, err)
		}
	}
}

// Server replies for one of two addresses, and their effect: 4xx is temporary, 5xx permanent (RFC 5321, 4.2.1).
func TestOneAddressOfTwo(t *testing.T) {
	for _, c := range []struct {
		name    string
		p       *post
		misses  []Miss // without their texts
		reached bool
	}{
		{"a list of unknown senders", &post{answers: map[string]string{"RCPT TO:<bob@": "451 4.7.1 Greylisted, come back later"}}, []Miss{{Index: 1, Tried: true}}, true},
		{"nobody of this name", &post{answers: map[string]string{"RCPT TO:<ann@": "550 5.1.1 unknown"}}, []Miss{{Index: 0, Tried: true, Refused: true}}, true},
		{"one mail for each connection", &post{most: 1}, nil, true},
		{"the same, and the first one is for later", &post{most: 1, answers: map[string]string{"RCPT TO:<ann@": "451 4.7.1 later"}}, []Miss{{Index: 0, Tried: true}}, true},
		{"busy from the beginning", &post{answers: map[string]string{"MAIL": "421 4.3.2 shutting down"}}, []Miss{{Index: 0, Tried: true}, {Index: 1, Tried: true}}, false},
	} {
		err := Send(t.Context(), c.p.open(t), letter())
		misses, reached := Missed(err)
		refused := false
		for i := range misses {
			if text := misses[i].Text; !strings.HasPrefix(text, "4") && !strings.HasPrefix(text, "5") || strings.Contains(text, "affected") {
				t.Errorf("%s: the reason is %q", c.name, text)
			}
			misses[i].Text, refused = "", refused || misses[i].Refused
		}
		if !slices.Equal(misses, c.misses) || reached != c.reached || IsPartly(err) != refused {
			t.Errorf("%s: missed %+v, reached others %v: %v", c.name, misses, reached, err)
		}
	}
}
