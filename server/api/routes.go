package api

import (
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

// endpoint is one route.
type endpoint struct {
	pattern string
	// allow lists the roles that may call it. Callers on the Unix socket may call everything.
	allow []auth.Role
	// open allows calls without authentication.
	open   bool
	answer func(*http.Request) (any, error)
	doc    openapi.Operation

	operation *Declaration                              // nil: it changes nothing, or has events of its own
	handle    func(*Server, *http.Request) (any, error) // answer, before there is a Server
}

// livez is the liveness probe for load balancers.
const livez = "GET /livez"

var (
	everyUser = auth.Roles
	readers   = []auth.Role{auth.Auditor, auth.Operator, auth.Administrator} // of the event log
	staff     = []auth.Role{auth.Operator, auth.Administrator}
	admins    = []auth.Role{auth.Administrator}
	overseers = []auth.Role{auth.Auditor, auth.Administrator}
)

// endpoints returns the declared operations and all other routes: queries, logins, pages and the calls of other sites.
func (s *Server) endpoints() []endpoint {
	all := []endpoint{
		get[console.ClusterStatus]("/api/v1/status", everyUser, s.status, "Show the cluster's members, guests and alarms",
			query[[]string]("guest", "only guests with these names or patterns, like ward-*"), query[[]string]("host", "only guests that are on one of these hosts"),
			query[[]string]("state", "only guests in one of these states"), query[[]string]("tag", "only guests with all of these tags"),
			query[bool]("at_risk", "only guests that are down or unprotected"), query[int]("limit", "maximum number of guests"),
			query[string]("after", "only guests whose names come after this one: page.next")).withETag(),
		get[map[string]any]("/api/v1/openapi.json", everyUser, s.description, "Get this OpenAPI description"),
		get[console.Readiness]("/api/v1/readiness", everyUser, s.readiness, "Show which failures the cluster would survive now"),
		get[[]console.Alarm]("/api/v1/alarms", everyUser, s.alarms, "List all alarms, causes first"),
		get[[]console.AlarmGroup]("/api/v1/alarms/causes", everyUser, s.alarmsByCause, "List alarms grouped by cause, with the affected guests"),
		get[console.Incidents]("/api/v1/incidents", everyUser, s.incidents, "List incidents, newest first",
			query[string]("guest", "only those of this guest"), query[int]("unacknowledged", "1: only those that nobody has acknowledged"),
			query[time.Time]("since", "only those from this time on"), query[time.Time]("until", "only those before this time"), query[int]("limit", "maximum number; default 50")),
		get[console.Incident]("/api/v1/incidents/{id}", everyUser, s.incident, "Show an incident with its timeline and measurements"),
		get[[]console.Coverage]("/api/v1/coverage", everyUser, s.coverage, "Show how long each guest was protected in a month", query[string]("month", "month, like 2026-12; default: the current month"), query[time.Time]("from", "start of the month in your time zone"), query[time.Time]("to", "end of the month in your time zone")),
		get[[]console.Guest]("/api/v1/guests", everyUser, s.guests, "List all guests by name"),
		get[console.Guest]("/api/v1/guests/{name}", everyUser, s.guest, "Show a guest"),
		get[console.Series]("/api/v1/guests/{name}/series", everyUser, s.series, "Show a guest's load history and replication overhead", query[int]("minutes", "period in minutes: default 60, at most 30 days")),
		get[console.Series]("/api/v1/members/{name}/series", everyUser, s.hostSeries, "Show a host's load history", query[int]("minutes", "period in minutes: default 60, at most 30 days")),
		get[console.Support]("/api/v1/members/{name}/support", admins, s.support, "Collect a member's configuration, logs and hardware for a support bundle"),
		get[console.Load]("/api/v1/load", everyUser, s.load, "Show the load of hosts and their guests", query[string]("host", "only this host"), query[int]("minutes", "average over this many minutes, at most 30 days; default: the last few seconds")),
		get[console.Timeline]("/api/v1/guests/{name}/timeline", everyUser, s.timeline, "Show a guest's state history", query[int]("hours", "period in hours: default 24, at most 31 days")),
		get[console.Story]("/api/v1/guests/{name}/story", readers, s.story, "Explain a guest's last state change"),
		get[console.Evidence]("/api/v1/guests/{name}/evidence", readers, s.evidence, "Show the evidence of a guest's last failover", query[time.Time]("until", "the last one before this time")),
		get[console.GuestConsole]("/api/v1/guests/{name}/console", staff, s.guestConsole, "Read a guest's serial console output", query[int]("bytes", "maximum number to return, from the newest"), afterParam, waitParam),
		get[console.ScreenPicture]("/api/v1/guests/{name}/screen", staff, s.screen, "Get the changed parts of a guest's screen", afterParam, waitParam),
		get[any]("/api/v1/guests/{name}/screenshot", staff, s.screenshot, "Get a screenshot of a guest").produces("image/png"),
		get[console.Placement]("/api/v1/placement", everyUser, s.placement, "Show the capacity forecast and pending placement steps"),
		get[console.RestorePoints]("/api/v1/guests/{name}/restore-points", everyUser, s.restorePoints, "List a guest's backups, snapshots and site copies"),
		get[[]console.DeletedGuest]("/api/v1/deleted-guests", everyUser, s.deletedGuests, "List the guests that no longer exist but have backups"),
		get[console.StoredGuests]("/api/v1/stored-guests", admins, s.storedGuests, "List the guests that have backups in a directory", query[string]("directory", "a directory on the hosts, or s3:NAME/PREFIX")),
		get[console.Snapshots]("/api/v1/guests/{name}/snapshots", everyUser, s.snapshots, "List a guest's snapshots"),
		get[[]console.DiskJob]("/api/v1/disk-jobs", everyUser, s.diskJobs, "List running and recent restores, reverts, clones and snapshots"),
		get[console.Tasks]("/api/v1/tasks", readers, s.tasks, "List running tasks and those of the last day", query[string]("guest", "only those of this guest"), query[int]("open", "1: only running or planned tasks"), query[int]("limit", "maximum number; default 50")),
		get[[]console.Network]("/api/v1/networks", everyUser, s.networks, "List the guests' networks and the hosts that reach them"),
		get[console.Fencing]("/api/v1/fence", everyUser, s.fencing, "Show this member's fence devices and watchdog"),
		get[console.Certificates]("/api/v1/certificates", everyUser, s.certificates, "List the members' certificates and their expiry dates"),
		get[[]console.Event]("/api/v1/events", readers, s.events, "List this member's newest events", oneLogParams...),
		get[any]("/api/v1/events/log", readers, s.eventLog, "Stream this member's event log: one line per event, then one with the key end", slices.Concat(oneLogParams, []openapi.Parameter{query[int]("wait_seconds", "seconds to wait for a newer event than after, at most 60")})...).produces(ndjson),
		get[any]("/api/v1/history", readers, s.history, "Stream the events of all members: one line per event, then one with the key end", allLogsParams...).produces(ndjson),
		get[console.Seals]("/api/v1/seals", readers, s.seals, "List the sealed logs and their problems"),
		get[[]console.User]("/api/v1/users", overseers, s.users, "List users"),
		get[[]console.UserSession]("/api/v1/sessions", overseers, s.sessions, "List the sessions of all users"),
		get[console.LoginPolicy]("/api/v1/login-policy", everyUser, s.loginPolicy, "Show whether local users must give one-time codes"),
		get[console.Session]("/api/v1/session", everyUser, s.whoAmI, "Show the authenticated caller"),
		post[console.LoginRequest, console.LoggedIn]("/api/v1/session", s.login, "Log in"),
		get[console.Account]("/api/v1/session/account", everyUser, s.ownAccount, "Show the caller's user and sessions"),
		get[console.Handover]("/api/v1/session/handover", everyUser, s.handOver, "Create a token that transfers the caller's session to another member"),
		post[console.ContinueRequest, console.Session]("/api/v1/session/continue", s.continueSession, "Continue a session that another member has handed over"),
		get[[]console.Receiver]("/api/v1/receivers", readers, s.receivers, "List alert receivers"),
		get[console.Encryption]("/api/v1/encryption", everyUser, s.encryption, "List the encryption keys and the hosts that lack them"),
		get[console.Holds]("/api/v1/holds", everyUser, s.holds, "List the holds on restore points"),
		get[[]console.BackupPolicyStatus]("/api/v1/backup-policies", everyUser, s.backupPolicies, "List the backup policies in order of precedence"),
		get[console.StorageList]("/api/v1/storage", everyUser, s.storage, "List each host's storage, and what uses it"),
		get[[]console.Image]("/api/v1/images", everyUser, s.images, "List the images of the library"),
		get[[]console.Site]("/api/v1/sites", everyUser, s.sites, "List the sites that send or receive copies"),
		post[sitesync.Greeting, sitesync.Answer]("/api/v1/deposit/greet", s.deposit(s.greetSite), "Between sites: test the token, and check for a site failover"),
		post[backupstore.Manifest, sitesync.Answer]("/api/v1/deposit/offer", siteCall(s, (*sitesync.Sites).Offer), "Between sites: offer a copy"),
		post[sitesync.BeginRequest, sitesync.Answer]("/api/v1/deposit/standby/begin", siteCall(s, (*sitesync.Sites).BeginStandby), "Between sites: begin an update of standby disks"),
		post[sitesync.SumsRequest, sitesync.Answer]("/api/v1/deposit/standby/sums", siteCall(s, (*sitesync.Sites).StandbySums), "Between sites: get the checksums of standby disks"),
		post[any, sitesync.Answer]("/api/v1/deposit/standby/blocks/{guest}/{id}", s.deposit(s.putBlocks), "Between sites: send changed blocks").consumes(octets),
		post[sitesync.CommitRequest, sitesync.Answer]("/api/v1/deposit/standby/commit", siteCall(s, (*sitesync.Sites).CommitStandby), "Between sites: complete an update of standby disks"),
		post[sitesync.MoveRequest, sitesync.Answer]("/api/v1/deposit/move", siteCall(s, (*sitesync.Sites).AnswerMove), "Between sites: start the guests of a planned move"),
		post[any, sitesync.Answer]("/api/v1/deposit/bytes/{guest}/{sum}/{at}", s.deposit(s.putCopy), "Between sites: send a part of a copy").consumes(octets),
		post[any, sitesync.Answer]("/api/v1/deposit/sums/{guest}/{sum}/{at}", s.deposit(s.followRecipe), "Between sites: reuse blocks that the receiver already has").consumes(octets),
		get[map[string]bool]("/livez", nil, s.live, "Check that the daemon is running"),
		get[map[string]any]("/readyz", everyUser, s.ready, "Check that the daemon knows a leader and has caught up with the cluster"),
		get[any]("/metrics", everyUser, s.metrics, "Get Prometheus metrics").produces("text/plain"),
		{pattern: logoutAPIRoute, allow: everyUser, answer: s.logout, operation: logout, doc: openapi.Operation{Summary: "Log out", Response: openapi.JSON[console.Session]()}},

		{pattern: "GET /login", open: true, answer: s.loginPage},
		{pattern: "POST /login", open: true, answer: s.loginForm},
		{pattern: "POST /login/provider", open: true, answer: s.toProvider},
		{pattern: "GET /login/provider/back", open: true, answer: s.fromProvider},
		{pattern: logoutFormRoute, allow: everyUser, answer: s.logoutForm, operation: logout},
		{pattern: "GET /assets/", open: true, answer: s.serveMounted},
		{pattern: "/", allow: everyUser, answer: s.serveMounted},
	}
	for _, e := range declared {
		e.answer = func(r *http.Request) (any, error) { return e.handle(s, r) }
		all = append(all, e)
	}
	return all
}

// logout has no request and no dry run, but its outcome is logged like an operation's.
var logout = &Declaration{Name: "log out", Quiet: true}

// get declares a query. Without roles it needs no authentication.
func get[A any](path string, roles []auth.Role, answer func(*http.Request) (any, error), summary string, q ...openapi.Parameter) endpoint {
	return endpoint{pattern: "GET " + path, allow: roles, open: roles == nil, answer: answer, doc: openapi.Operation{Summary: summary, Query: q, Response: openapi.JSON[A]()}}
}

// post declares a login or a call of another site, which checks its own credentials.
func post[Q, A any](path string, answer func(*http.Request) (any, error), summary string) endpoint {
	return endpoint{pattern: "POST " + path, open: true, answer: answer, doc: openapi.Operation{Summary: summary, Request: openapi.JSON[Q](), Response: openapi.JSON[A]()}}
}

func query[T any](name, about string) openapi.Parameter {
	return openapi.Parameter{Name: name, About: about, Type: reflect.TypeFor[T]()}
}

func (e endpoint) produces(media string) endpoint {
	e.doc.Response = openapi.Body{Media: media}
	return e
}
func (e endpoint) consumes(media string) endpoint {
	e.doc.Request = openapi.Body{Media: media}
	return e
}
func (e endpoint) withETag() endpoint { e.doc.HasETag = true; return e }

const (
	ndjson = "application/x-ndjson"
	octets = "application/octet-stream"
)

var (
	afterParam = query[string]("after", "the value of next in an earlier response: return only newer data")
	waitParam  = query[float64]("wait", "seconds to wait for newer data")

	eventParams = []openapi.Parameter{
		query[string]("guest", "only those of this guest"),
		query[[]string]("kind", "only events of these kinds"),
		query[string]("actor", "only events by this actor, like jane or user:jane"),
		query[time.Time]("since", "at or after this time"),
		query[time.Time]("until", "before this time"),
		query[int]("limit", "maximum number to return, from the newest"),
	}
	oneLogParams = slices.Concat(eventParams, []openapi.Parameter{
		query[uint64]("after", "only events with a higher sequence number"),
		query[uint64]("before", "only events with a lower sequence number"),
	})
	allLogsParams = slices.Concat(eventParams, []openapi.Parameter{
		query[string]("after", "only events after these log positions, like a:120,b:88"),
		query[string]("before", "only events before these log positions"),
		query[string]("member", "only events in this member's log"),
		query[string]("about", "only events on this topic, as in `pollux events --about`"),
		query[string]("order", "only the records of the operation with this order_id"),
		query[int]("since_review", "1: only events since the last review"),
		query[int]("export", "1: record this request as an export"),
	})
)

func (s *Server) handler(endpoints []endpoint) *http.ServeMux {
	mux := http.NewServeMux()
	for _, e := range endpoints {
		mux.HandleFunc(e.pattern, func(w http.ResponseWriter, r *http.Request) { s.answer(w, r, e) })
	}
	return mux
}

func (s *Server) live(*http.Request) (any, error) { return map[string]bool{"live": true}, nil }

func (s *Server) notFound(r *http.Request) (any, error) {
	return nil, console.Errorf(console.CodeInvalid, "there is no %s %s", r.Method, r.URL.Path)
}
