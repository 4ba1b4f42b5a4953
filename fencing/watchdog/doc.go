// Package watchdog feeds the kernel's watchdog, which resets a host that hangs: its peer has taken its guests over
// by then or is about to, and the reset frees what the host holds. No rule of the design rests on it.
//
// The interface is that of Documentation/watchdog/watchdog-api.rst: opening the device arms it, any write feeds
// it, and closing it right after the character V has been written disarms it, where the driver and its nowayout
// parameter let it. A process that dies leaves it armed.
//
// Invariants. The watchdog is armed only while a guest's decision loop is on the rota. Only the turns of these loops
// feed it: since the last time all of them must have turned, and at least one must have brought a sign of life from
// outside the daemon. So a single hanging loop stops the feeding. A single data plane that hangs does not: its peer
// takes over, and the other guests keep their host.
package watchdog
