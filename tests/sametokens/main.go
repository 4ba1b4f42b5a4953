// Command sametokens checks that the Go files in the working tree differ from those of a commit only in comments and layout.
//
//	go run ./tests/sametokens HEAD~1
package main

import (
	"fmt"
	"go/scanner"
	"go/token"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// tokens returns a file's tokens and directives, such as //go:build and //nolint.
func tokens(source []byte) (all []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, scanner.ScanComments)
	for {
		switch _, kind, text := s.Scan(); {
		case kind == token.EOF:
			return all
		case kind == token.SEMICOLON:
			all = append(all, ";")
		case kind != token.COMMENT, strings.HasPrefix(text, "//go:"), strings.HasPrefix(text, "//nolint"):
			all = append(all, kind.String()+text)
		}
	}
}

func git(args ...string) []byte {
	out, err := exec.Command("git", args...).Output()
	if err != nil {
		log.Fatalf("git %v: %v", args, err)
	}
	return out
}

func main() {
	if log.SetFlags(0); len(os.Args) != 2 {
		log.Fatal("usage: sametokens COMMIT, in the root of the repository")
	}
	files := strings.Fields(string(git("diff", "--name-only", "--no-renames", os.Args[1], "--", "*.go")))
	for _, name := range files {
		now, err := os.ReadFile(name)
		if err != nil {
			log.Fatal(err)
		}
		if !slices.Equal(tokens(git("show", os.Args[1]+":"+name)), tokens(now)) {
			log.Fatalf("%s: the code has changed", name)
		}
	}
	fmt.Printf("%d files differ only in comments and layout\n", len(files))
}
