package api

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// replacesNothing lists the operations that need no revision, by reason. All routes but DELETE are here, or declare what they replace.
var replacesNothing = map[string]string{
	"it acts on a guest, host or task, and stores no setting": `
		/guest-orders /guests/{name}/agent /guests/{name}/backup /guests/{name}/backup-adopt /guests/{name}/backup-run /guests/{name}/backup-stop
		/guests/{name}/balloon /guests/{name}/cancel /guests/{name}/console /guests/{name}/delete-snapshot /guests/{name}/discard-memory
		/guests/{name}/drill /guests/{name}/dump /guests/{name}/export /guests/{name}/export-point /guests/{name}/export-stop /guests/{name}/fault
		/guests/{name}/list-files /guests/{name}/move-disk /guests/{name}/protect /guests/{name}/read-files /guests/{name}/reboot /guests/{name}/renew
		/guests/{name}/rename /guests/{name}/reset /guests/{name}/restore /guests/{name}/resume /guests/{name}/revert /guests/{name}/screen /guests/{name}/start
		/guests/{name}/stop /guests/{name}/stop-drill /guests/{name}/support /guests/{name}/suspend /guests/{name}/switchover
		/fence/test /host-shutdown /members/{name}/forget-storage /members/{name}/link /members/{name}/purge-storage /members/{name}/replace
		/members/{name}/purge-deleted /members/{name}/reset /members/{name}/survey /receivers/{name}/test /seals/archive /sites/{name}/takeover
		/sites/{name}/move /sites/{name}/test /tasks/{id}/stop /trials`,
	"it only adds or removes": `
		/alarms/{id}/acknowledge /certificates/copy /encryption/enable /encryption/keys /guests /guests/{name}/clone /guests/{name}/scan-backups
		/guests/{name}/snapshot /holds /holds/release /images/{name} /images/{name}/import /incidents/{id}/acknowledge /memory-errors /qualifications
		/reviews /seals/accept /session/logout /sites/{name}/revoke /tokens /users /users/{name}/logout`,
	"its request has one value, which is required": `/login-policy /users/{name}/role`,
	"it sets a new secret, and the old one can't be read": `
		/certificates/renew /encryption/rotate /session/codes /session/password /users/{name}/codes /users/{name}/password /users/{name}/renew`,
}

func TestReplacingOperationsCheckARevision(t *testing.T) {
	var exempt []string
	for _, routes := range replacesNothing {
		exempt = append(exempt, strings.Fields(routes)...)
	}
	for _, e := range declared {
		method, route, _ := strings.Cut(e.pattern, " /api/v1")
		replaces := e.operation.replaces != nil
		if replaces == (method == "DELETE" || slices.Contains(exempt, route)) {
			t.Errorf("%s: declare what it replaces, or explain in replacesNothing why it needs no revision", e.pattern)
		}
		if has := e.doc.Request.Has("Revision"); has != replaces {
			t.Errorf("%s: it replaces settings: %v, but its request has a revision: %v", e.pattern, replaces, has)
		}
	}
}

func TestMergePatch(t *testing.T) {
	site := func(maxAge, rate int64, guests ...string) console.SiteSettings {
		return console.SiteSettings{Name: "south", MaxAgeSeconds: maxAge, To: &console.SiteTo{Address: "c:1", RateBytes: rate, Guests: guests}}
	}
	const large = 1<<62 + 1
	for patch, want := range map[string]console.SiteSettings{
		`{"to":{"rate_bytes":5}}`:                        site(large, 5, "ehr", "lab"),
		`{"To":{"Rate_Bytes":5}}`:                        site(large, 5, "ehr", "lab"),
		`{"max_age_seconds":0,"to":{"rate_bytes":null}}`: site(0, 0, "ehr", "lab"),
		`{"to":{"guests":["x"]}}`:                        site(large, 9, "x"),
		`{"to":{"guests":null}}`:                         site(large, 9),
		`{"dry_run":false}`:                              {},
		``:                                               {},
	} {
		var q console.SetSiteRequest
		if err := mergePatch(&q, site(large, 9, "ehr", "lab"), []byte(patch)); err != nil || !reflect.DeepEqual(q.SiteSettings, want) {
			t.Errorf("%s: %+v %+v, %v", patch, q.SiteSettings, q.To, err)
		}
	}
}
