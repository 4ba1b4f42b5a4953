package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/clusterview"
)

func TestAlarmsBeforeATokenEnds(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1_800_000_000, 0)
	user := func(name string, age, left time.Duration) auth.User {
		return auth.User{Name: name, Role: auth.Viewer, CreatedUnix: now.Add(-age).Unix(), ExpiresUnix: now.Add(left).Unix()}
	}
	users := []auth.User{
		{Name: "endless"}, user("fresh", 60*day, 15*day), user("soon", 80*day, 13*day), user("late", 80*day, -day), user("brief", time.Hour, 23*time.Hour), user("hurried", 20*time.Hour, 4*time.Hour),
	}
	root := new(http.Request).WithContext(t.Context())
	as := func(name string, role auth.Role) *http.Request {
		return root.WithContext(credential{user: auth.User{Name: name, Role: role}}.attach(t.Context()))
	}
	for caller, want := range map[*http.Request]string{
		root:                            "late soon hurried",
		as("ada", auth.Administrator):   "late soon hurried",
		as("otto", auth.Auditor):        "late soon hurried",
		as("olga", auth.Operator):       "",
		as("soon", auth.Viewer):         "soon",
		as("fresh", auth.Viewer):        "",
		as("soon", auth.Operator):       "soon",
		as("endless", auth.Operator):    "",
		as("hurried", auth.Viewer):      "hurried",
		as("hurriedly", auth.Viewer):    "",
		as("brief", auth.Administrator): "late soon hurried",
	} {
		got := alarmLines(visibleAlarms(caller, found("token-", clusterview.ClusterView{Users: users, Now: now})))
		if len(got) != len(strings.Fields(want)) {
			t.Errorf("%v gets %q", caller.Context().Value(callerKey{}), got)
		}
		for name := range strings.FieldsSeq(want) {
			if all := strings.Join(got, "\n"); !strings.Contains(all, "of user "+name+" ") || !strings.Contains(all, "`pollux user renew "+name+"`") {
				t.Errorf("nothing of %s: %q", name, got)
			}
		}
	}
}
