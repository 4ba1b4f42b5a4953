package sso

import (
	"errors"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
)

// A user who gives the right password but may not log in gets the reason, in the terms of the directory in use.
func TestWhyADirectoryRejectsAUser(t *testing.T) {
	controller := func(code string) string {
		return "80090308: LdapErr: DSID-0C090439, comment: AcceptSecurityContext error, data " + code + ", v4563\x00"
	}
	for message, want := range map[string]string{
		controller("52e"): "", controller("525"): "", controller("1"): "", controller(""): "", "": "",
		controller("530"): "at this time", controller("531"): "workstations", controller("532"): "expired", controller("533"): "disabled",
		controller("701"): "account has expired", controller("773"): "change your password", controller("775"): "locked",
		"password expired!": "expired", "Account inactivated. Contact system administrator.": "disabled",
		"Exceed password retry limit. Please try later.": "locked", "Invalid credentials": "",
	} {
		got := accountProblem(ldap.NewError(ldap.LDAPResultInvalidCredentials, errors.New(message)))
		if want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%q: %q", message, got)
		}
	}
	if got := accountProblem(errors.New(controller("532"))); got != "" {
		t.Errorf("that is no answer of a directory: %q", got)
	}
}

func TestGroupsOfAProvider(t *testing.T) {
	roles := map[string]auth.Role{"it-admins": auth.Administrator, "/lab/night": auth.Operator}
	p := NewProvider(config.OIDC{NameClaim: "preferred_username", RolesClaim: "groups", Roles: roles}, nil)
	for name, c := range map[string]struct {
		claims   map[string]any
		role     auth.Role
		wantText string
		is       error
	}{
		"a name":                      {map[string]any{"groups": []any{"staff", "it-admins"}}, auth.Administrator, "", nil},
		"one alone":                   {map[string]any{"groups": "it-admins"}, auth.Administrator, "", nil},
		"a path of Keycloak's":        {map[string]any{"groups": []any{"/it-admins"}}, auth.Administrator, "", nil},
		"a path as configured":        {map[string]any{"groups": []any{"/lab/night"}}, auth.Operator, "", nil},
		"a group below another one":   {map[string]any{"groups": []any{"/students/it-admins"}}, "", `"/students/it-admins"`, ErrNoRole},
		"none":                        {map[string]any{}, "", "claim groups names none", ErrNoRole},
		"many others":                 {map[string]any{"groups": []any{"1", "2", "3", "4", "5", strings.Repeat("x", 500)}}, "", `"5" and 1 more`, ErrNoRole},
		"more than Entra ID reports":  {map[string]any{"_claim_names": map[string]any{"groups": "src1"}}, "", "assigned to the application", ErrManyGroups},
		"the same, in another flow":   {map[string]any{"hasgroups": "true"}, "", "login.oidc.roles_claim", ErrManyGroups},
		"another claim was left out":  {map[string]any{"_claim_names": map[string]any{"photo": "src1"}}, "", "names none", ErrNoRole},
		"left out, and one was named": {map[string]any{"_claim_names": map[string]any{"groups": "src1"}, "groups": []any{"it-admins"}}, auth.Administrator, "", nil},
	} {
		c.claims["preferred_username"] = "Jane"
		u, err := p.user(c.claims)
		if !errors.Is(err, c.is) || u.Role != c.role || err != nil && !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %+v %v", name, u, err)
		}
	}
}
