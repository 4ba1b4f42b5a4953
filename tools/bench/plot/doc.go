// Package plot draws SVG charts for web pages. Text stays text, and the colours follow the reader's light or dark
// colour scheme.
package plot
