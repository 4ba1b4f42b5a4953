package main

import (
	"io/fs"
	"regexp"
	"strconv"
	"strings"
)

// verdict is the outcome of one attempt at a job.
type verdict string

const (
	deferred verdict = "deferred"
	passed   verdict = "passed"
	timedOut verdict = "TIMED OUT"
	failed   verdict = "FAILED"
)

var (
	// fatal matches what is never retried, wherever it appears: also in the log of a daemon. "/panic: " ends a subtest's name.
	fatal = regexp.MustCompile(`DATA RACE|race detected|(?:^|[^/\w])panic: |panic serving|fatal error: |Kernel panic|writes lost +[1-9]|lost_acknowledged_writes": ?[1-9]`)
	// failure matches the first line of a test's message, and the errors of the campaign, the demo and the lab.
	failure = regexp.MustCompile(`(?m)^\s+(\w+\.go):(\d+): (.*)|(?:FAILED|FOUND|STOPPED EARLY|^pollux-campaign): (.*)|^(?:pollux|lab): (.*deadline exceeded)|"error": "(.*deadline exceeded)`)
	timeout = regexp.MustCompile(`deadline exceeded|timed out|i/o timeout|gave up waiting|not within|in vain|no progress`)
	// wrongData keeps a test that polls for acknowledged data from passing for a timeout.
	wrongData = regexp.MustCompile(`acknowledged|lost write|linearizable|corrupt`)
	// logCall matches source lines that log, and the helpers that relay the output of a test's child process.
	logCall = regexp.MustCompile(`(?i)\b(log|logf|skip|skipf|tell|session\w*)\(`)
	labStep = regexp.MustCompile(`^ *\d+\.\d s  `)
)

// classify classifies the output of a job that has failed, or that hung until its limit. It is a timeout only if every
// failure in it is one, so an unknown message is never retried.
func classify(root fs.FS, output string, hung bool) verdict {
	const goTimeout = "panic: test timed out"
	hung = hung || strings.Contains(output, goTimeout)
	if fatal.MatchString(strings.ReplaceAll(output, goTimeout, "")) {
		return failed
	}
	isLog := logLines(root)
	for _, m := range failure.FindAllStringSubmatch(output, -1) {
		switch text := strings.Join(m[3:], ""); {
		case m[1] != "" && (labStep.MatchString(text) || isLog(m[1], m[2])):
		case timeout.MatchString(text) && !wrongData.MatchString(text):
			hung = true
		default:
			return failed
		}
	}
	if hung {
		return timedOut
	}
	return failed
}

// logLines returns a function that determines from the source whether a message came from t.Log: `go test` prints
// t.Error in the same way.
func logLines(root fs.FS) func(file, line string) bool {
	logs, fails := make(map[string]bool), make(map[string]bool)
	_ = walkSources(root, ".go", func(name string, source []byte) error { // messages from an unreadable file count as failures
		for i, line := range strings.Split(string(source), "\n") {
			place := name[strings.LastIndex(name, "/")+1:] + ":" + strconv.Itoa(i+1)
			if strings.Contains(line, ".Fatal") || strings.Contains(line, "t.Error") {
				fails[place] = true
			} else if strings.Contains(line, "(") && logCall.MatchString(line) {
				logs[place] = true
			}
		}
		return nil
	})
	return func(file, line string) bool {
		const zaptest = "logger.go"
		return file == zaptest || logs[file+":"+line] && !fails[file+":"+line] // files of different packages may share a name
	}
}
