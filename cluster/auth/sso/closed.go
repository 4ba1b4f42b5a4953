package sso

import (
	"errors"
	"regexp"
	"strings"

	"github.com/go-ldap/ldap/v3"
)

// Directories answer "invalid credentials" also to whoever shows the right password and may not log in all the same. Why, they say in the text
// beside it.

// reason finds the Win32 error in what a domain controller of Active Directory says.
var reason = regexp.MustCompile(`AcceptSecurityContext error, data ([0-9a-fA-F]+)`)

// reasons are those Win32 errors, hexadecimal, that are about the account. All others mean a wrong name or password.
var reasons = map[string]string{
	"530": "your account may not log in at this time",
	"531": "your account may not log in from this machine: the directory limits it to certain workstations",
	"532": "your password has expired. Change it on your workstation, and try again",
	"533": "your account is disabled",
	"701": "your account has expired",
	"773": "you must change your password first. Do so on your workstation, and try again",
	"775": "your account is locked after too many wrong passwords. Wait, or ask a directory administrator to unlock it",
}

// closed says why a directory does not take a password for a reason of the account's; "": it does not say so.
func closed(err error) string {
	var e *ldap.Error
	if !errors.As(err, &e) || e.Err == nil {
		return ""
	}
	text := e.Err.Error()
	if code := reason.FindStringSubmatch(text); code != nil {
		return reasons[strings.ToLower(code[1])]
	}
	text = strings.ToLower(text)
	switch { // 389 Directory Server, and FreeIPA with it
	case strings.Contains(text, "password expired"):
		return reasons["532"]
	case strings.Contains(text, "account inactivated"):
		return reasons["533"]
	case strings.Contains(text, "exceed password retry limit"):
		return reasons["775"]
	}
	return ""
}
