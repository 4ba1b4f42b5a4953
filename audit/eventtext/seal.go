package eventtext

func logSeal(e *event) string {
	if e.text("what") == "accepted" {
		return e.who() + e.render(" accepted the changes to the log of {name}") + e.where() + e.render(": {reason:text}")
	}
	if e.text("what") == "sent-out" && e.has("error") {
		return e.render("{member} can't send the log heads to {to}: {error:text}")
	}
	return e.renderBy("what", map[string]string{
		"":             "{member} recorded a log sealing event: {what}[: {reason:text}]",
		"key":          "{member} recorded the log sealing key of {.member}: {key}",
		"begun-anew":   "{member} started a new sealed log, {log}: {reason:text}",
		"rewritten":    "{member} found that the log of {.member} contradicts its signed head: {reason:text}",
		"withheld":     "{member} can't cosign: {reason:text}",
		"copy-damaged": "{member} set aside its copy of {log}: {reason:text}",
		"sent-out":     "{member} sent the log heads to {to}",
	})
}
