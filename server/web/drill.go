package web

import (
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// The actions for drills.
var (
	drillAction = action[*console.Guest]{
		ID: "drill", requires: "a running guest with a replica, and no other drill", tab: historyTab, Group: testsGroup, Title: "Run drill", Fields: drillFields, call: bind(api.StartDrill, func(_ *console.Guest, q *formValues) console.DrillRequest {
			return console.DrillRequest{Drill: drillOf(q)}
		}),
		Notice:  "Runs a fork of the replica of %[1]s on %[3]s, on an isolated network, and probes whether it responds. %[1]s keeps its replica.",
		applies: func(g *console.Guest) bool { return runs(g) && g.Replica != "" && g.Drill.Running() == nil },
	}
	stopDrillAction = action[*console.Guest]{
		ID: "stop-drill", tab: historyTab, Title: "Cancel drill", checked: true, call: constant(api.StopDrill, console.StopDrillRequest{}),
		Notice:  "Cancels the drill of %[1]s and discards its fork. Users are not affected.",
		applies: func(g *console.Guest) bool { return g.Drill.Running() != nil },
	}
	drillPlanAction = action[*console.Guest]{
		ID: "drill-plan", tab: historyTab, Group: protectionGroup, Title: "Drill schedule",
		Notice: "Runs a drill of %[1]s at these times. A scheduled drill that does not pass raises an alarm.",
		Fields: append([]guestField{
			{Name: "schedule", Field: "when", Label: "Schedule", Help: `For example "sun 03:30" or "every 12h". Empty: no drills`, Now: func(g *console.Guest) string { return currentDrillPlan(g).Schedule }},
			{Name: "zone", Label: "Time zone", Help: "For example Europe/Berlin. Empty: UTC", Now: func(g *console.Guest) string { return currentDrillPlan(g).Zone }},
		}, drillFields...),
		call: bind(api.ScheduleDrills, func(_ *console.Guest, q *formValues) console.DrillPlanRequest {
			return console.DrillPlanRequest{Drill: drillOf(q), Schedule: q.text("schedule"), Zone: q.text("zone")}
		}),
	}
)

// drillFields default to the guest's usual drill.
var drillFields = []guestField{
	{Name: "address", Label: "Guest IP address", Help: "With prefix length, such as 10.0.0.5/24", Now: func(g *console.Guest) string { return g.Drill.Usual().Address }},
	{Name: "probes", Label: "Probes", Help: "Space-separated: " + drill.ProbeForms, Now: func(g *console.Guest) string { return strings.Join(g.Drill.Usual().Probes, " ") }},
	{Name: "card", Label: "NIC with that address", Now: func(g *console.Guest) string { return strconv.Itoa(g.Drill.Usual().Card) }},
	{Name: "from", Label: "Probe source address", Help: "Empty: the first address of the subnet", Now: func(g *console.Guest) string { return g.Drill.Usual().From }},
	{Name: "timeout_seconds", Label: "Timeout (seconds)", Now: func(g *console.Guest) string { return strconv.Itoa(int(g.Drill.Usual().Timeout().Seconds())) }},
	{Name: "room_bytes", Label: "Write buffer (MiB)", Zero: "a quarter of guest memory, at least 256", Now: func(g *console.Guest) string {
		return strconv.FormatInt(g.Drill.Usual().RoomBytes>>20, 10)
	}},
	{Name: "compare_seconds", Label: "Compare the fork's replies with the guest's for (seconds)", Zero: "no comparison", Now: func(g *console.Guest) string {
		return strconv.FormatInt(g.Drill.Usual().CompareSeconds, 10)
	}},
}

func drillOf(q *formValues) console.Drill {
	return console.Drill{Address: q.text("address"), From: q.text("from"), Probes: strings.Fields(q.Get("probes")), Card: int(q.number("card", 1)),
		TimeoutSeconds: int64(q.number("timeout_seconds", 1)), RoomBytes: int64(q.number("room_bytes", 1<<20)), CompareSeconds: int64(q.number("compare_seconds", 1))}
}

// currentDrillPlan returns a guest's drill plan, or the zero value if it has none.
func currentDrillPlan(g *console.Guest) (p drill.Plan) {
	if g.Drill != nil && g.Drill.Plan != nil {
		p = *g.Drill.Plan
	}
	return p
}
