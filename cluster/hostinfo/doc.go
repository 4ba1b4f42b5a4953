// Package hostinfo defines the types in which hosts report their hardware, file systems, links and fencing. Members
// exchange them, and the API returns them. API clients depend on this package, so it contains no code that collects the
// data.
package hostinfo
