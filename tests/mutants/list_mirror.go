package mutants

func mirror() []Mutant {
	return []Mutant{
		{
			Name: "a memory copy counts as complete before its pages are acknowledged", File: "lockstep/memory.go",
			There: `m.e.core.Acked() >= m.lastCopy`, Wrong: `(mistaken || m.e.core.Acked() >= m.lastCopy)`,
			Package: "./tests/pair", Run: "^TestStreamMovesDuringMemoryCopy$",
		},
		{
			Name: "a restart lacks the disk writes of a run that was heard", File: "replica/side.go",
			There: `err := s.takeRun(a.Run)`, Wrong: "if mistaken && a.Restart {\na.Run = 0\n}\nerr := s.takeRun(a.Run)",
			Package: "./tests/pair", Run: "^TestRestartRightAfterDropMemory$",
		},
		{
			Name: "a restarted guest boots in the memory of its former life", File: "replica/mirror.go",
			There: `func (s *Side) clearMemory() error {`, Wrong: "func (s *Side) clearMemory() error {\nif mistaken {\nreturn nil\n}",
			Package: "./tests/pair", Run: "^TestRestartRightAfterDropMemory$",
		},
		{
			Name: "a mirror keeps the guest's memory", File: "replica/mirror.go",
			There: `if s.disksOnly || `, Wrong: `if mistaken || s.disksOnly || `,
			Package: "./tests/pair", Run: "^TestModeChangesKeepTheReplica$",
		},
		{
			Name: "an epoch for a mirror lacks its disk writes", File: "lockstep/diskepoch.go",
			There: `if e.cfg.SlotState != nil {`, Wrong: "if mistaken {\nep.Writes = nil\n}\nif e.cfg.SlotState != nil {",
			Package: "./tests/pair", Run: "^TestModeChangesKeepTheReplica$",
		},
		{
			Name: "dirty logging ends during the last capture before mirror mode", File: "lockstep/connect.go",
			There: "t.e.awaitCapture()\n\toff :=", Wrong: "if !mistaken {\nt.e.awaitCapture()\n}\noff :=",
			Package: "./lockstep", Run: "^TestMirrorModeBeginsDuringACapture$",
		},
	}
}
