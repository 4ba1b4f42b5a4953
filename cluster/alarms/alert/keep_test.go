package alert

import "testing"

func TestSecretsAreKeptWhereTheyGo(t *testing.T) {
	mail := Receiver{Settings{Name: "m", Kind: Email, Server: "mail", User: "u", To: []string{"a@b.example"}}, Secrets{Secret: "word"}}
	hook := Receiver{Settings{Name: "h", Kind: Webhook}, Secrets{URL: "https://chat.example/x", Secret: "Bearer y"}}
	nms := Receiver{Settings{Name: "n", Kind: SNMP, Server: "nms", User: "u"}, Secrets{Secret: "authentic", Privacy: "privately"}}
	cloud := Receiver{Settings{Name: "c", Kind: Email, Server: "smtp", User: "u", To: []string{"a@b.example"}, TokenURL: "https://login", ClientID: "c"}, Secrets{ClientSecret: "word"}}
	siem := Receiver{Settings{Name: "s", Kind: Syslog, Server: "log", Certificate: "x"}, Secrets{Key: "key"}}
	none := Secrets{Secret: "none"}
	for _, c := range []struct {
		name   string
		old    Receiver
		change func(*Receiver)
		want   Secrets // zero: refused
	}{
		{"another address", mail, func(r *Receiver) { r.To = []string{"c@b.example"} }, Secrets{Secret: "word"}},
		{"a new password", mail, func(r *Receiver) { r.Secret = "new" }, Secrets{Secret: "new"}},
		{"another server", mail, func(r *Receiver) { r.Server = "elsewhere" }, Secrets{}},
		{"another port", mail, func(r *Receiver) { r.Server = "mail:2525" }, Secrets{}},
		{"no protection", mail, func(r *Receiver) { r.Security = Plain }, Secrets{}},
		{"other certificates", mail, func(r *Receiver) { r.CA = "x" }, Secrets{}},
		{"another server and its password", mail, func(r *Receiver) { r.Server, r.Secret = "elsewhere", "new" }, Secrets{Secret: "new"}},
		{"a server that wants no password any more", mail, func(r *Receiver) { r.User = "" }, none},
		{"a token for another address", cloud, func(r *Receiver) { r.To = []string{"c@b.example"} }, Secrets{ClientSecret: "word"}},
		{"a token's other giver", cloud, func(r *Receiver) { r.TokenURL = "https://elsewhere" }, Secrets{}},
		{"a token for another server", cloud, func(r *Receiver) { r.Server = "elsewhere" }, Secrets{}},
		{"a certificate's key", siem, func(r *Receiver) { r.AfterSeconds = 60 }, Secrets{Key: "key"}},
		{"no certificate any more", siem, func(r *Receiver) { r.Certificate = "" }, none},
		{"another kind", mail, func(r *Receiver) { r.Kind, r.Secret = SNMP, "newsecret" }, Secrets{}},
		{"another format", hook, func(r *Receiver) { r.Format = Slack }, Secrets{URL: "https://chat.example/x", Secret: "Bearer y"}},
		{"another URL gets no old header", hook, func(r *Receiver) { r.URL = "https://other.example" }, Secrets{URL: "https://other.example"}},
		{"a URL's certificates", hook, func(r *Receiver) { r.CA = "x" }, Secrets{}},
		{"only what is urgent", nms, func(r *Receiver) { r.AfterSeconds = 60 }, Secrets{Secret: "authentic", Privacy: "privately"}},
		{"one passphrase of two", nms, func(r *Receiver) { r.Secret = "newsecret" }, Secrets{Secret: "newsecret", Privacy: "privately"}},
		{"no encryption", nms, func(r *Receiver) { r.Encryption = Plain }, Secrets{}},
	} {
		c.old.SetDefaults()
		r := Receiver{Settings: c.old.Settings}
		c.change(&r)
		err := r.InheritSecrets(c.old)
		if c.want == none && err == nil && r.Secrets == (Secrets{}) {
			continue
		}
		if (err != nil) != (c.want == Secrets{}) || err == nil && r.Secrets != c.want {
			t.Errorf("%s: %+v, %v, wanted %+v", c.name, r.Secrets, err, c.want)
		}
	}
}
