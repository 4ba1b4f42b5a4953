package main

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

// The exit codes are documented and stable.
const (
	exitDone              = 0
	exitFailed            = 1
	exitUsage             = 2
	exitNoSuchGuest       = 3
	exitNoQuorum          = 4
	exitUnprotected       = 5
	exitTimeout           = 6
	exitUnknown           = 7
	exitNeedsConfirmation = 8
	exitRefused           = 9
	exitUnavailable       = 10
	exitForbidden         = 11
	exitUnfit             = 12
	exitIncomplete        = 13
	exitMemberProblem     = 14
)

const exitCodesHelp = `Exit codes:

   0  success
   1  failure
   2  invalid command line or configuration
   3  guest not found
   4  no quorum; nothing was changed
   5  the guest is not protected; with "pollux status --check", a guest is down or at risk
   6  the request was accepted but did not complete in time
   7  result unknown; check whether the change was made before retrying
   8  a dangerous operation was not confirmed
   9  refused: not allowed in the current state, name already in use, or member not found
  10  the daemon is not responding or is rate limiting requests
  11  invalid token, or permission denied
  12  qualification, drill or site test failed
  13  qualification inconclusive, or drill or site test aborted
  14  a member has a problem: disk space or speed, CPU or memory load, event log, clock or version`

var exitCodes = map[console.Code]int{
	console.CodeInvalid:           exitUsage,
	console.CodeNoSuchGuest:       exitNoSuchGuest,
	console.CodeNoQuorum:          exitNoQuorum,
	console.CodeUnprotected:       exitUnprotected,
	console.CodeTimeout:           exitTimeout,
	console.CodeUnknown:           exitUnknown,
	console.CodeNeedsConfirmation: exitNeedsConfirmation,
	console.CodeRefused:           exitRefused,
	console.CodeExists:            exitRefused,
	console.CodeOutdated:          exitRefused,
	console.CodeUnavailable:       exitUnavailable,
	console.CodeTooMany:           exitUnavailable,
	console.CodeUnauthorized:      exitForbidden,
	console.CodeForbidden:         exitForbidden,
	console.CodeFailed:            exitFailed,
}

// exitError carries a specific exit code. If err is nil, the command has already printed its message.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// usagef returns a usage error.
func usagef(format string, a ...any) error {
	return &exitError{code: exitUsage, err: fmt.Errorf(format, a...)}
}

// exitCode returns the exit code for an error.
func exitCode(err error) int {
	if err == nil {
		return exitDone
	}
	if own, ok := errors.AsType[*exitError](err); ok {
		return own.code
	}
	if errors.Is(err, config.ErrInvalid) {
		return exitUsage
	}
	if api, ok := errors.AsType[*console.Error](err); ok {
		if code, ok := exitCodes[api.Code]; ok {
			return code
		}
	}
	return exitFailed
}
