package deliver

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// sanitizeForChat returns a letter whose texts, which include operators' notes, can't mention users or hide links in a
// chat. The active characters are replaced with lookalikes.
func sanitizeForChat(l Letter, format string) Letter {
	for _, list := range []*[]alarms.Alarm{&l.New, &l.Over, &l.Still} {
		*list = slices.Clone(*list)
		for i := range *list {
			a := &(*list)[i]
			a.Text, a.Remedy, a.Subject = defang(a.Text, format), defang(a.Remedy, format), defang(a.Subject, format)
			if k := a.Acknowledged; k != nil {
				a.Acknowledged = &alarms.Acknowledgement{By: defang(k.By, format), At: k.At, Note: defang(k.Note, format)}
			}
		}
	}
	l.Now = defang(l.Now, format)
	return l
}

// broadcastMention matches mentions of a whole channel. These work even after a letter, where other names are part of a
// mail address.
var broadcastMention = regexp.MustCompile(`^(?i)@(all|channel|everyone|group|here|room|team)\b`)

// defang neutralizes chat markup: "@name" and "@room", "<at>" and "<!channel>", "[words](URL)". Mail addresses are
// unchanged.
func defang(s, format string) string {
	if !strings.ContainsAny(s, "@<]") {
		return s
	}
	var b strings.Builder
	before := ' '
	for i, r := range s {
		switch {
		case r == '@' && (!unicode.IsLetter(before) && !unicode.IsDigit(before) || broadcastMention.MatchString(s[i:])):
			b.WriteRune('\uff20') // a wide @
		case r == '<' && format != alert.Slack && i+1 < len(s) && s[i+1] != ' ': // Slack has an escape for it
			b.WriteRune('\u2039') // a single quotation mark
		case r == ']' && strings.HasPrefix(s[i+1:], "("):
			b.WriteString("] ")
		default:
			b.WriteRune(r)
		}
		before = r
	}
	return b.String()
}
