// Package scenario shows, in the lab, what Pollux promises for stock guests: a Debian server with PostgreSQL or Orthanc
// does its work for a client while the hosts under it lose power.
//
//	TestBoots                      1, 2 and 4 CPUs and UEFI: login, protection, power button; one protected reboot
//	TestBusyGuestIsMirrored        packages, archives and a compiler; then memory and disk, page by page, on both hosts
//	TestGuestTime                  the clocks as a program in the guest sees them, over a failover and a switchover
//	TestImagesOutliveTheirHost     DICOM studies stored and fetched through a failover
//	TestPostgresOutlivesItsHosts   pgbench and a ledger through two failovers; amcheck, fsck, equal disks
//	TestPowerLossOfBothHosts       both plugs at once; what was acknowledged is there after the cold start
//	TestFilesOutliveTheirHost      a tree written with fsync, after a failover and after a cold start of the other host alone
//	TestUpkeep                     a host dies in a drill, a change of hardware, a backup, a restore, a snapshot, a clone, a site failover
//	TestSuspend                    suspended under pgbench, resumed on the other host with its connections and the right time
//
// Each scenario can be run alone and logs how long its steps took; no verdict depends on timing. Consecutive tests that
// want the same guest share a lab. The checkers know nothing of Pollux: they compare what was acknowledged to a client
// with what the guest has.
package scenario
