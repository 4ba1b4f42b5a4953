// Package watchdog feeds the kernel's watchdog, which resets a hung host. By then its peer has taken over its guests or
// is about to, and the reset frees what the host holds. No safety rule depends on it.
//
// The interface is that of Documentation/watchdog/watchdog-api.rst. Opening the device arms it, and any write feeds it.
// Closing it right after writing the character V disarms it, if the driver and its nowayout parameter allow that. A
// process that dies leaves it armed.
//
// The watchdog is armed only while a guest's supervisor loop is registered, and only these loops feed it. Between two
// feeds all of them must have completed an iteration, and at least one must have seen a sign of life from outside the
// daemon. A single hung loop therefore stops the feeding. A single hung data plane does not: its peer takes over, and
// the other guests keep their host.
package watchdog
