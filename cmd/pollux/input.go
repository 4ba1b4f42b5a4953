package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// maxInputBytes limits a file with a password, token, key, certificate or template.
const maxInputBytes = 64 << 10

// readInput reads a text file that the command line names; "-" is standard input.
func readInput(cmd *cobra.Command, path, what string) (text []byte, err error) {
	if path == "-" {
		defer noticeOf(cmd.ErrOrStderr()).during(what + " on standard input")()
		text, err = textfile.Read(cmd.InOrStdin(), maxInputBytes)
	} else {
		defer noticeOf(cmd.ErrOrStderr()).during(what + " from " + path)()
		text, err = textfile.ReadFile(path, maxInputBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", what, err)
	}
	return text, nil
}

// readValue is readInput for a value that must reach the daemon unchanged, so it rejects invalid UTF-8, which JSON
// would replace. On a terminal it prompts without echo.
func readValue(cmd *cobra.Command, path, what string) (string, error) {
	if path == "-" && canPrompt(cmd) {
		return promptSecret(cmd.InOrStdin().(*os.File), cmd.ErrOrStderr(), "Type "+what+" and press Enter")
	}
	text, err := readInput(cmd, path, what)
	if !utf8.Valid(text) || bytes.ContainsRune(text, 0) {
		return "", usagef("%s is not text in a supported encoding: save the file as UTF-8", what)
	}
	return string(text), err
}

func readToken(cmd *cobra.Command, path string) (token string, err error) {
	var text []byte
	switch {
	case path == "":
		return "", usagef("--token-file is required: a file with the token, or - for standard input")
	case path == "-" && canPrompt(cmd):
		fmt.Fprint(cmd.ErrOrStderr(), "Paste the token and press Enter: ")
		text, err = textfile.Read(oneLine{cmd.InOrStdin()}, maxInputBytes)
		noticeOf(cmd.ErrOrStderr()).answered()
	default:
		text, err = readInput(cmd, path, "the token")
	}
	if token = strings.TrimSpace(string(text)); token == "" && err == nil {
		err = usagef("the token is empty")
	}
	return token, err
}

// oneLine returns io.EOF at the end of a line, so that a terminal user need not type Ctrl-D.
type oneLine struct{ r io.Reader }

func (o oneLine) Read(p []byte) (int, error) {
	n, err := o.r.Read(p) // a terminal returns one line per read
	if err == nil && bytes.IndexByte(p[:n], '\n') >= 0 {
		err = io.EOF
	}
	return n, err
}
