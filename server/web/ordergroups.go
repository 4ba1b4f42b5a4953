package web

import (
	"slices"

	"github.com/pollux-ha/pollux/server/api"
)

// actionGroup is a heading that expands to show its actions, in the order of their entries.
type orderGroup struct {
	ID, Title string
	setting   bool // its actions configure the guest rather than act on it now
}

func (g *orderGroup) isSetting() bool { return g != nil && g.setting }

var (
	powerGroup      = &orderGroup{"power", "Reset, suspend, force", false}
	copiesGroup     = &orderGroup{"copies", "Backups, snapshots, clones", false}
	upkeepGroup     = &orderGroup{"upkeep", "Maintenance", false}
	testsGroup      = &orderGroup{"tests", "Tests", false}
	hardwareGroup   = &orderGroup{api.HardwareSettings, "Hardware", true}
	protectionGroup = &orderGroup{api.ProtectionSettings, "Protection", true}
	lifecycleGroup  = &orderGroup{api.LifecycleSettings, "Start, stop, crash", true}
	schedulesGroup  = &orderGroup{"schedules", "Schedules", true}
	deletionGroup   = &orderGroup{"deletion", "Deletion", true}
	machineGroup    = &orderGroup{"more", "More actions", false}

	orderGroups = []*orderGroup{powerGroup, copiesGroup, upkeepGroup, testsGroup, hardwareGroup, protectionGroup, lifecycleGroup, schedulesGroup, deletionGroup, machineGroup}
)

// menuSection is a group with the actions that are offered in it.
type menuSection struct {
	ID, Title string
	Offers    []offer
}

// groupOffers sorts offers into their groups, and omits empty groups.
func shelve(offers []offer) (all []menuSection) {
	for _, g := range orderGroups {
		if in := slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return o.Group != g }); len(in) > 0 {
			all = append(all, menuSection{g.ID, g.Title, in})
		}
	}
	return all
}
