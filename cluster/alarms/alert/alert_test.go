package alert

import (
	"strings"
	"testing"
	"time"
)

func TestHours(t *testing.T) {
	for _, c := range []struct {
		hours, zone, at string
		open            bool
	}{
		{"mon-fri 08:00-18:00", "", "2026-12-21T08:00:00Z", true}, // a Monday
		{"mon-fri 08:00-18:00", "", "2026-12-21T18:00:00Z", false},
		{"mon-fri 08:00-18:00", "", "2026-12-20T12:00:00Z", false},
		{"mon-fri 08:00-18:00", "Europe/Berlin", "2026-12-21T07:00:00Z", true},
		{"mon-fri 08:00-18:00", "Europe/Berlin", "2026-07-20T06:00:00Z", true}, // summer time
		{"fri 22:00-06:00", "", "2026-12-26T05:59:00Z", true},
		{"fri 22:00-06:00", "", "2026-12-25T05:59:00Z", false},
		{"sat-mon 00:00-24:00", "", "2026-12-20T23:59:00Z", true},
		{"Daily 22:00-06:00", "", "2026-12-20T23:00:00Z", true},
		{"", "", "2026-12-20T23:00:00Z", true},
	} {
		r := Settings{Zone: c.zone}
		if c.hours != "" {
			r.Hours = []string{c.hours}
		}
		s, err := r.Schedule()
		at, _ := time.Parse(time.RFC3339, c.at)
		if err != nil || s.Open(at) != c.open {
			t.Errorf("%+v: %v, %v", c, s.Open(at), err)
		}
	}
	for _, bad := range []string{"mon", "mon 8-9", "mon 08:00-08:00", "mun 08:00-09:00", "mon 08:00-25:00", "mon 08:60-09:00", "mon 24:00-06:00", "mon -", "mon 8:00 - 9:00"} {
		if _, err := (&Settings{Hours: []string{bad}}).Schedule(); err == nil {
			t.Errorf("%q is taken for hours", bad)
		}
	}
}

// A receiver that can't work is rejected when it is configured, not when an alert is due.
func TestReceiversAreChecked(t *testing.T) {
	good := func() Receiver {
		r := Receiver{Settings: Settings{Name: "night", Kind: Email, Server: "mail.example", To: []string{"ann@hospital.example"}}}
		r.SetDefaults()
		return r
	}
	if r := good(); r.Check() != nil || r.Server != "mail.example:587" || r.From != "ann@hospital.example" {
		t.Fatalf("%+v: %v", r, r.Check())
	}
	for wantText, change := range map[string]func(*Receiver){
		"receiver's name":                       func(r *Receiver) { r.Name = "a b" },
		"unknown receiver kind":                 func(r *Receiver) { r.Kind = "pigeon" },
		"mail address":                          func(r *Receiver) { r.To = []string{"ann@hospital.example\r\nBcc: all@hospital.example"} },
		"1 to 20 addresses":                     func(r *Receiver) { r.To = nil },
		"'s user and password":                  func(r *Receiver) { r.User = "pollux" },
		"requires an encrypted connection":      func(r *Receiver) { r.User, r.Secret, r.Security = "pollux", "x", Plain },
		"HOST:PORT":                             func(r *Receiver) { r.Server = "mail.example:smtp" },
		"time zone":                             func(r *Receiver) { r.Zone = "Mars/North" },
		"contains no PEM certificate":           func(r *Receiver) { r.CA = "x" },
		"unknown severity":                      func(r *Receiver) { r.Severities = append(r.Severities, "panic") },
		"the reminder interval must be between": func(r *Receiver) { r.RemindSeconds = 1 },
		"must begin with https://":              func(r *Receiver) { r.Kind, r.Format, r.URL = Webhook, JSON, "file:///etc/passwd" },
		"at least 8 characters":                 func(r *Receiver) { r.Kind, r.User, r.Secret = SNMP, "u", "short"; r.SetDefaults() },
	} {
		r := good()
		change(&r)
		if err := r.Check(); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: %v", wantText, err)
		}
	}
}

// A new receiver that is dangerous or can't work is rejected. A receiver that was stored before such a rule keeps
// working.
func TestNewReceiversAreCheckedMore(t *testing.T) {
	hook := func(address, secret string) Receiver {
		return Receiver{Settings{Name: "h", Kind: Webhook}, Secrets{URL: address, Secret: secret}}
	}
	log := Receiver{Settings{Name: "l", Kind: Syslog, Server: "log", Certificate: "x"}, Secrets{Key: "y"}}
	open := log
	open.Security = TCP
	for _, c := range []struct {
		r        Receiver
		wantText string
	}{
		{hook("http://gateway.example/send", "token"), "requires an encrypted connection"},
		{hook("http://pollux:word@gateway.example/send", ""), "requires an encrypted connection"},
		{hook("https://gateway.example/send", "token"), ""},
		{hook("http://gateway.example/send", ""), ""},
		{hook("http://127.0.0.1:8080/send", "token"), ""},
		{log, "can't be used"},
		{open, "requires TLS"},
	} {
		c.r.SetDefaults()
		if err := c.r.Check(); err != nil {
			t.Errorf("%+v: stored before, and it ends now: %v", c.r, err)
		}
		if err := c.r.CheckNew(); (err == nil) != (c.wantText == "") || err != nil && !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%+v: %v", c.r, err)
		}
	}
}

// A mail receiver with tokens is whole, or refused. Versions that know no tokens leave it out: for them it has a user without a password.
func TestTokensInPlaceOfPasswords(t *testing.T) {
	r := Receiver{
		Settings{Name: "m", Kind: Email, Server: "smtp.office365.com", User: "pollux@hospital.example", To: []string{"ann@hospital.example"}, TokenURL: "https://login.microsoftonline.com/t/oauth2/v2.0/token", ClientID: "c"},
		Secrets{ClientSecret: "s"},
	}
	r.SetDefaults()
	if err := r.CheckNew(); err != nil || r.Scope != microsoftScope || r.From != r.User {
		t.Errorf("%q, from %q, %v", r.Scope, r.From, err)
	}
	older := r
	older.TokenURL, older.ClientID, older.ClientSecret, older.Scope = "", "", "", ""
	if older.Check() == nil {
		t.Error("an older version would send without a login, or with the client's secret as a password")
	}
	for wantText, change := range map[string]func(*Receiver){
		"must begin with https://":         func(r *Receiver) { r.TokenURL = "http://login.example/token" },
		"the client's secret":              func(r *Receiver) { r.ClientSecret = "" },
		"and no password":                  func(r *Receiver) { r.Secret = "word" },
		"requires an encrypted connection": func(r *Receiver) { r.Security = Plain },
	} {
		r := r
		if change(&r); r.Check() == nil || !strings.Contains(r.Check().Error(), wantText) {
			t.Errorf("%s: %v", wantText, r.Check())
		}
	}
}
