package deliver

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// fetchToken gets an OAuth 2 access token for the mail server. It is valid for about an hour, and used for one
// delivery.
func fetchToken(ctx context.Context, r alert.Receiver) (string, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(r.CA)) // the mail server may use a private CA, and the token endpoint a public one
	c := &http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: pki.ExternalConfig(roots, ""), DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       timeout,
	}
	config := clientcredentials.Config{ClientID: r.ClientID, ClientSecret: r.ClientSecret, TokenURL: r.TokenURL, Scopes: strings.Fields(r.Scope), AuthStyle: oauth2.AuthStyleInParams}
	t, err := config.Token(context.WithValue(ctx, oauth2.HTTPClient, c))
	if err == nil {
		return t.AccessToken, nil
	}
	if inner, ok := errors.AsType[*url.Error](err); ok {
		err = inner.Err
	}
	return "", fmt.Errorf("get a token for the mail server from %s: %w", r.TokenURL, err)
}
