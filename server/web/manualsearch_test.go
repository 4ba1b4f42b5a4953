package web

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

var resultLink = regexp.MustCompile(`<div class="reason">\n(?:<a href="([^"]*)")?`)

// firstResults returns the links of the first three results on the page, of any kind.
func firstResults(t *testing.T, question string) (links []string) {
	t.Helper()
	for _, m := range resultLink.FindAllStringSubmatch(finds(t, invented.Night().WithPast(time.Now()), question), 3) {
		links = append(links, strings.TrimPrefix(m[1], "/manual/"))
	}
	return links
}

func TestSearchAnswersQuestions(t *testing.T) {
	for question, section := range map[string]string{
		"restore last night's backup":    "backup#restore-a-guest-from-a-backup",
		"lost quorum":                    "troubleshooting#the-cluster-has-lost-quorum",
		"disk full":                      "troubleshooting#disk-full-a-guest-is-waiting-for-space",
		"replace a failed node":          "maintenance#replace-a-failed-or-old-host",
		"which ports":                    "installation#network-ports-and-firewall-rules",
		"migrate a VM from VMware":       "import#migrate-a-vm-from-vmware-proxmox-or-libvirt",
		"schedule nightly backups":       "backup#schedule-nightly-backups",
		"send alerts by email":           "alerts#email-notifications-smtp",
		"upgrade to a new version":       "upgrade", // the page opens with the procedure
		"reboot a host for patching":     "maintenance#maintenance-mode-patch-or-reboot-a-host",
		"certificate expired":            "recovery#expired-member-certificate",
		"log in with Active Directory":   "login#ldap-and-active-directory",
		"forgot my password":             "login#reset-a-password",
		"increase the disk size of a VM": "guests#resize-grow-a-disk",
		"roll back to a snapshot":        "snapshots#revert-roll-back-to-a-snapshot",
		"monitor with Prometheus":        "metrics#set-up-prometheus-and-grafana",
		"shut down the whole cluster":    "shutdown#shut-down-a-host-or-the-entire-cluster",
		"VM won't start":                 "troubleshooting#a-guest-is-down-or-does-not-start",
		"fail over to the DR site":       "sites#fail-over-to-the-recovery-site",
		"send the audit log to our SIEM": "collectors#forward-events-to-a-siem",
	} {
		if got := firstResults(t, question); !slices.Contains(got, section) {
			t.Errorf("%q finds %v, want %s", question, got, section)
		}
	}
}

// Stemming, stop words and the low rank of references must not hide what a literal search finds.
func TestSearchFindsLiteralText(t *testing.T) {
	for text, prefix := range map[string]string{
		"installatio":           "installation",
		"--until":               "",
		"overdue_after_seconds": "api#planofbackupplan",
		"can't log in":          "login",
		"xcr0":                  "api#cpu",
		"pollux guest balloon":  "commands#pollux-guest-balloon",
	} {
		if got := firstResults(t, text); !slices.ContainsFunc(got, func(link string) bool { return strings.HasPrefix(link, prefix) }) {
			t.Errorf("%q finds %v, want %s", text, got, prefix)
		}
	}
}
