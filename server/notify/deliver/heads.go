package deliver

import (
	"fmt"
	"os"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

// headsText returns the mail body with a member's heads. Each is a verbatim checkpoint, whose first three lines are too
// short to be wrapped.
func headsText(l Letter) string {
	return fmt.Sprintf("Keep this message where the administrators of the cluster %s can't change it. It contains the heads of the logs that %s holds.\n"+
		"Any later archive must be consistent with them: pollux events verify DIR --heads FILE\n\n%s", l.Cluster, l.From, strings.Join(l.Heads, "\n"))
}

// syslogLines formats the letter as RFC 5424 lines of at most limit bytes.
func syslogLines(l Letter, limit int) (all []string) {
	for _, e := range events(l) {
		all = append(all, syslogLine(e, l, limit))
	}
	for _, head := range l.Heads {
		line := fmt.Sprintf("<%d>1 %s %s pollux %d head [head@%s%s] \xef\xbb\xbf",
			facilityDaemon*8+sevInfo, l.At.UTC().Format("2006-01-02T15:04:05.000Z"), token(l.From), os.Getpid(), enterprise, eventformat.Parameter("cluster", l.Cluster))
		all = append(all, line+textfmt.Short(strings.Join(strings.Fields(head), " "), limit-len(line)))
	}
	return all
}
