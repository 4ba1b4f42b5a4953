package deliver

import (
	"encoding/base64"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A mail server that takes no passwords gets a token, which the application's secret was exchanged for. The secret goes nowhere else.
func TestMailWithATokenInPlaceOfAPassword(t *testing.T) {
	login := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("client_id") != "app" || r.PostFormValue("client_secret") != "app-secret" || r.PostFormValue("scope") != "mail" {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = w.Write([]byte(`{"error":"invalid_client","error_description":"AADSTS7000222: The provided client secret keys for app are expired."}`))
			return
		}
		_, _ = w.Write([]byte(`{"token_type":"Bearer","expires_in":3599,"access_token":"a-token"}`))
	}))
	defer login.Close()
	want := base64.StdEncoding.EncodeToString([]byte("user=pollux@hospital.example\x01auth=Bearer a-token\x01\x01"))
	p := &post{offers: "LOGIN XOAUTH2", answers: map[string]string{"AUTH XOAUTH2 " + want: "235 2.7.0 welcome"}}
	r := p.open(t)
	r.CA += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: login.Certificate().Raw}))
	r.User, r.Secret, r.TokenURL, r.ClientID, r.Scope, r.ClientSecret = "pollux@hospital.example", "", login.URL, "app", "mail", "app-secret"
	if err := Send(t.Context(), r, letter()); err != nil {
		t.Fatal(err)
	}
	if all := p.transcript(); strings.Count(all, "RCPT TO") != 2 || strings.Contains(all, "app-secret") {
		t.Errorf("the server has received\n%s", all)
	}
	r.ClientSecret = "an-old-secret"
	if err := Send(t.Context(), r, letter()); err == nil || !strings.Contains(err.Error(), "are expired") || strings.Contains(err.Error(), "an-old-secret") {
		t.Errorf("a secret that has ended: %v", err)
	}
}
