// Package plot draws charts as SVG. They are pictures for pages: text stays text, and the colours follow those of the reader's screen,
// light or dark.
package plot
