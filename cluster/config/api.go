package config

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"

	"github.com/pollux-ha/pollux/cluster/pki"
)

const maxDNSNameLen = 253

var dnsSyntax = regexp.MustCompile(`^[0-9A-Za-z]([0-9A-Za-z-]{0,61}[0-9A-Za-z])?(\.[0-9A-Za-z]([0-9A-Za-z-]{0,61}[0-9A-Za-z])?)*$`)

// validateAPI validates the api_* keys.
func (c Config) validateAPI() error {
	var errs []error
	need := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	if c.APIAddress == "" {
		need(c.APIName == "" && c.APICertificateFile == "" && c.APIKeyFile == "", "api_name, api_certificate_file and api_key_file require api_address")
	} else if err := hostPort(c.APIAddress); err != nil {
		errs = append(errs, fmt.Errorf("api_address = %q: %w", c.APIAddress, err))
	}
	need(c.APIName == "" || len(c.APIName) <= maxDNSNameLen && dnsSyntax.MatchString(c.APIName) && net.ParseIP(c.APIName) == nil,
		"api_name = %q: specify only the DNS name of this member, like \"pollux-a.example.org\"", c.APIName)
	if (c.APICertificateFile == "") != (c.APIKeyFile == "") {
		errs = append(errs, errors.New("api_certificate_file and api_key_file must be set together"))
	}
	for _, file := range []struct{ key, path string }{{"api_certificate_file", c.APICertificateFile}, {"api_key_file", c.APIKeyFile}} {
		need(file.path == "" || filepath.IsAbs(file.path), "%s = %q: specify an absolute path", file.key, file.path)
	}
	need(c.APICertificateFile == "" || c.APIName != c.Name,
		"api_name = %q is the member name, for which the API presents the cluster's certificate: specify the fully qualified name, like \"%s.example.org\"", c.APIName, c.Name)
	return errors.Join(errs...)
}

// PageAddress returns where browsers reach the API, as NAME:PORT or IP:PORT, or "" if it is not served over TCP.
func (c Config) PageAddress() string {
	_, port, err := net.SplitHostPort(c.APIAddress)
	if c.APIName == "" || err != nil {
		return c.APIAddress
	}
	return net.JoinHostPort(c.APIName, port)
}

// SiteCertificate opens the site's certificate for the API, or returns nil if none is configured.
func (c Config) SiteCertificate() *pki.Site {
	if c.APICertificateFile == "" {
		return nil
	}
	name, _, _ := net.SplitHostPort(c.PageAddress())
	return pki.OpenSite(pki.SiteFiles{Chain: c.APICertificateFile, Key: c.APIKeyFile, Name: name})
}
