package alert

import (
	"errors"

	"github.com/pollux-ha/pollux/internal/errdefs"
)

// InheritSecrets copies the secrets that r omits from old, the receiver that it replaces. If the destination or its
// security has changed, they must be given again: the administrator may not know them, and must not be able to redirect
// them.
func (r *Receiver) InheritSecrets(old Receiver) error {
	if r.Kind != old.Kind {
		return errors.New("secrets can't be kept when the receiver's kind changes: remove the existing receiver, and add this one")
	}
	now := *r
	now.URL, now.Secret, now.Privacy = old.URL, old.Secret, old.Privacy
	now.SetDefaults()
	moved := now.Server != old.Server || now.Security != old.Security || now.User != old.User || now.CA != old.CA ||
		now.Authentication != old.Authentication || now.Encryption != old.Encryption || now.TokenURL != old.TokenURL || now.ClientID != old.ClientID
	if r.HasURL() {
		if r.URL != "" { // a new URL gets only the secrets that are given with it
			return nil
		}
		if moved {
			return errdefs.At("url", errors.New("the list of certificates has changed: specify the URL again"))
		}
		r.URL = old.URL
	}
	if r.Certificate != "" && r.Key == "" { // presenting the certificate does not reveal the key
		r.Key = old.Key
	}
	if r.ClientID != "" {
		if r.ClientSecret == "" && moved {
			return errdefs.At("client_secret", errors.New("the server, its user or its encryption has changed: specify the client's secret again"))
		}
		if r.ClientSecret == "" {
			r.ClientSecret = old.ClientSecret
		}
		return nil
	}
	switch {
	case r.Secret != "":
		if r.Privacy == "" && !moved && old.Privacy != old.Secret {
			r.Privacy = old.Privacy
		}
	case old.Secret == "" || r.Kind == Email && r.User == "" || r.Kind == Collector: // none is needed
	case moved:
		return errdefs.At("secret", errors.New("the server, its user or its encryption has changed: specify the password again"))
	default:
		r.Secret = old.Secret
		if r.Privacy == "" {
			r.Privacy = old.Privacy
		}
	}
	return nil
}

// KeptWith returns the settings that stay if the format is changed, or all of them if format is empty.
func (r Settings) KeptWith(format string) Settings {
	if format != "" && format != Template {
		r.Template = ""
	}
	if r.Kind == Collector && format == FHIR {
		r.Server, r.Security = "", ""
	}
	return r
}
