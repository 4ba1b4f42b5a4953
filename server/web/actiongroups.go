package web

import (
	"slices"

	"github.com/pollux-ha/pollux/server/api"
)

// actionGroup is a heading that expands to show its actions, in the order of their entries.
type actionGroup struct {
	ID, Title string
	setting   bool // its actions configure the guest rather than act on it now
}

func (g *actionGroup) isSetting() bool { return g != nil && g.setting }

var (
	powerGroup      = &actionGroup{"power", "Reset, suspend, force", false}
	copiesGroup     = &actionGroup{"copies", "Backups and snapshots", false}
	upkeepGroup     = &actionGroup{"upkeep", "Maintenance", false}
	testsGroup      = &actionGroup{"tests", "Tests", false}
	hardwareGroup   = &actionGroup{api.HardwareSettings, "Hardware", true}
	protectionGroup = &actionGroup{api.ProtectionSettings, "Protection", true}
	lifecycleGroup  = &actionGroup{api.LifecycleSettings, "Start, stop, crash", true}
	schedulesGroup  = &actionGroup{"schedules", "Schedules", true}
	deletionGroup   = &actionGroup{"deletion", "Deletion", true}
	machineGroup    = &actionGroup{"more", "More actions", false}

	actionGroups = []*actionGroup{powerGroup, copiesGroup, upkeepGroup, testsGroup, hardwareGroup, protectionGroup, lifecycleGroup, schedulesGroup, deletionGroup, machineGroup}
)

// menuSection is a group with the actions that are offered in it.
type menuSection struct {
	ID, Title string
	Offers    []offer
}

// groupOffers sorts offers into their groups, and omits empty groups.
func groupOffers(offers []offer) (all []menuSection) {
	for _, g := range actionGroups {
		if in := slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return o.Group != g }); len(in) > 0 {
			all = append(all, menuSection{g.ID, g.Title, in})
		}
	}
	return all
}
