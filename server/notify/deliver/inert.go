package deliver

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// inert is a letter whose texts call nobody in a chat and hide no link, whoever has typed them: operators' notes are in it. The signs that would are
// replaced with some that look alike.
func inert(l Letter, format string) Letter {
	for _, list := range []*[]alarms.Alarm{&l.New, &l.Over, &l.Still} {
		*list = slices.Clone(*list)
		for i := range *list {
			a := &(*list)[i]
			a.Text, a.Remedy, a.Subject = tame(a.Text, format), tame(a.Remedy, format), tame(a.Subject, format)
			if k := a.Acknowledged; k != nil {
				a.Acknowledged = &alarms.Acknowledgement{By: tame(k.By, format), At: k.At, Note: tame(k.Note, format)}
			}
		}
	}
	l.Now = tame(l.Now, format)
	return l
}

// everybody calls a whole channel or room even behind a letter, where other names are a part of a mail address.
var everybody = regexp.MustCompile(`^(?i)@(all|channel|everyone|group|here|room|team)\b`)

// tame takes away what chats would act on: "@name" and "@room", "<at>" and "<!channel>", "[words](URL)". Mail addresses stay.
func tame(s, format string) string {
	if !strings.ContainsAny(s, "@<]") {
		return s
	}
	var b strings.Builder
	before := ' '
	for i, r := range s {
		switch {
		case r == '@' && (!unicode.IsLetter(before) && !unicode.IsDigit(before) || everybody.MatchString(s[i:])):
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
