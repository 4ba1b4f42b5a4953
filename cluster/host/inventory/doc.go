// Package inventory is what a host tells of itself when it is to be judged whether two of them can protect guests: who it is,
// what room it has, how fast its disk takes a flush, its bridges, its ends of the links, and its clock. It judges nothing.
package inventory
