// Package docs has the manual, for the program that it is about.
package docs

import "embed"

// Pages are those of this directory, with the pictures in them.
//
//go:embed *.md performance/*.svg images
var Pages embed.FS
