package sso

import (
	"errors"
	"regexp"
	"strings"

	"github.com/go-ldap/ldap/v3"
)

// Directories also return "invalid credentials" if the password is right but the account may not log in. The reason is
// in the diagnostic message.

// adErrorCode extracts the Win32 error from an Active Directory diagnostic message.
var adErrorCode = regexp.MustCompile(`AcceptSecurityContext error, data ([0-9a-fA-F]+)`)

// accountErrors holds the hexadecimal Win32 errors that concern the account. All others mean a wrong name or password.
var accountErrors = map[string]string{
	"530": "your account may not log in at this time",
	"531": "your account may not log in from this machine: the directory limits it to certain workstations",
	"532": "your password has expired. Change it on your workstation, and try again",
	"533": "your account is disabled",
	"701": "your account has expired",
	"773": "you must change your password first. Do so on your workstation, and try again",
	"775": "your account is locked after too many wrong passwords. Wait, or ask a directory administrator to unlock it",
}

// accountProblem returns why a bind failed because of the account's state, or "" if the error gives no such reason.
func accountProblem(err error) string {
	var e *ldap.Error
	if !errors.As(err, &e) || e.Err == nil {
		return ""
	}
	text := e.Err.Error()
	if code := adErrorCode.FindStringSubmatch(text); code != nil {
		return accountErrors[strings.ToLower(code[1])]
	}
	text = strings.ToLower(text)
	switch { // 389 Directory Server, and FreeIPA with it
	case strings.Contains(text, "password expired"):
		return accountErrors["532"]
	case strings.Contains(text, "account inactivated"):
		return accountErrors["533"]
	case strings.Contains(text, "exceed password retry limit"):
		return accountErrors["775"]
	}
	return ""
}
