package web

import "cmp"

// choiceLabels are the captions of form values. The values are stable, because a form may be submitted after its member
// was upgraded.
var choiceLabels = map[string]string{
	"network card":   "NIC",
	"is refused":     "refuse",
	"is accepted":    "accept",
	"does not count": "exclude",
	"counts":         "include",
	"it stays on":    "do not power off",

	"it is switched off all the same":              "power off anyway",
	"what has changed since the last backup there": "incremental (since the last backup in that directory)",
	"the whole disks, as raw files":                "full (raw files)",

	readBack:     "yes",
	notReadBack:  "no",
	byCluster:    "automatic, within this rule",
	byHand:       "fixed hosts",
	presentDisks: "current disks",
	staysStopped: "leave stopped",
	startsAlone:  "start with NICs disconnected",
	starts:       "start",
	disksOnly:    "disks only",
	allItHas:     "disks, and memory if saved",
}

func choiceLabel(value string) string { return cmp.Or(choiceLabels[value], value) }
