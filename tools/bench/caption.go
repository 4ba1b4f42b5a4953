package bench

import "strings"

// captions reword a Row.Case for tables and charts. Case itself identifies a row across stored reports, so it never
// changes.
var captions = strings.NewReplacer(
	"a guest of 128 MiB that writes all the time becomes protected", "initial sync of a busy 128 MiB guest",
	"its throughput meanwhile", "guest throughput",
	"while it has a processor", "excluding CPU wait",
	"a stock kernel with", "initial sync of a stock kernel with",
	" becomes protected, the longest time without an answer", ", longest reply gap",
	"a page of memory that is nowhere else is damaged, and the guest surrendered", "unrepairable memory error",
	"the host is cut off from everyone", "host isolated",
	"the host loses its power", "host power loss",
	"the host stands still", "host hang",
	"the process that runs the guest is killed", "guest process killed",
	"the replication link is cut", "replication link cut",
	"the primary's process beside the guest's memory", "memory overhead of the primary",
	"the replica's process beside its copy of the guest's memory", "memory overhead of the replica",
	"between its hosts' processes", "replication traffic",
	"network of the daemons", "daemon traffic",
	"protection lost for nothing", "spurious loss of protection",
	"unwanted elections", "spurious elections",
	"computing,", "CPU-bound,",
	"processor time", "CPU time",
	"in the mode lockstep", "in lockstep mode",
	"watched page, alone", "tracked page, solo",
	"round trip of ", "round trip +",
	" ms more", " ms",
)

func (r Row) caption() string { return captions.Replace(r.Case) }
