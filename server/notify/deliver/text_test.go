package deliver

import (
	"context"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
)

// A letter begins with the cluster's current state. A receiver that subscribes to only some guests reads nothing of
// others there.
func TestALetterBeginsWithHowItIs(t *testing.T) {
	at := time.Now()
	a := alarms.New(alarms.Alarm{Code: alarms.GuestDown, Guest: "ehr", Text: "guest ehr is down", Since: at.Add(-90 * time.Second)})
	a.Acknowledged = &alarms.Acknowledgement{By: "user:ada", At: at}
	l := Letter{Message: alertpolicy.Message{New: []alarms.Alarm{a}}, At: at, From: "w", Now: "Guest ris would not survive the loss of host b."}
	text := body(alert.Receiver{}, l, 0)
	if !strings.HasPrefix(text, "Now: Guest ris would not survive the loss of host b.\n") || !strings.Contains(text, "(a minute ago)") || !strings.Contains(text, "Acknowledged by ada") {
		t.Error(text)
	}
	if text := body(alert.Receiver{Settings: alert.Settings{Guests: []string{"ehr"}}}, l, 0); strings.Contains(text, "ris") {
		t.Error(text)
	}
}

// An error explains what to do, and never contains a secret.
func TestErrorsExplainWhatToDo(t *testing.T) {
	r := alert.Receiver{Secrets: alert.Secrets{ClientSecret: "word"}}
	for _, c := range []struct {
		err      error
		wantText string
	}{
		{x509.CertificateInvalidError{Cert: &x509.Certificate{}, Reason: x509.Expired}, "renew the server's certificate"},
		{x509.UnknownAuthorityError{Cert: &x509.Certificate{}}, "--ca"}, // also of one that has signed itself
		{x509.HostnameError{Certificate: &x509.Certificate{}, Host: "mail"}, "subjectAltName"},
		{x509.HostnameError{Certificate: &x509.Certificate{DNSNames: []string{"mail.example"}}, Host: "mail"}, "name that is in its certificate"},
		{errors.New("remote error: tls: certificate required"), "--certificate"},
		{context.DeadlineExceeded, "is not responding"},
		{errors.New("refused: word"), "refused: (hidden)"},
	} {
		if err := explain(c.err, r); !strings.Contains(err.Error(), c.wantText) || !errors.Is(err, c.err) && !errors.As(err, new(x509.CertificateInvalidError)) {
			t.Errorf("%v: %v", c.err, err)
		}
	}
}
