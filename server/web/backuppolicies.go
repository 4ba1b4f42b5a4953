package web

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

type backupPolicy = console.BackupPolicyStatus

func viewBackupPolicies(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]backupPolicy](v, "/backup-policies")
	if err != nil {
		return nil, err
	}
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	return &view{
		Heading: capital(countOrNo(len(all), "backup policy", "backup policies")),
		Lead:    "A guest without its own backup plan follows the first policy that selects it.",
		Body: struct {
			Policies    []backupPolicy
			WithoutPlan []string
			Holds       holdList
		}{all, st.WithoutBackupPlan, v.holds("")},
	}, nil
}

const policyNotice = "Backs up the selected guests, including those created or tagged later. When a guest changes policy, its earlier backups are kept."

var policyActions = actionSet[backupPolicy]{
	noun: "policy", page: "/backup-policies/", after: "/backup-policies", listed: true,
	name:         func(p backupPolicy) string { return cmp.Or(p.Name, "new policy") },
	revision:     func(p backupPolicy, _ string) string { return p.Revision },
	formatNotice: func(notice string, _ backupPolicy) string { return notice },
	find: func(v *pageRequest) (backupPolicy, error) {
		if v.PathValue("action") == "create" {
			return backupPolicy{Revision: console.NoRevision}, nil
		}
		all, err := cachedGet[[]backupPolicy](v, "/backup-policies")
		if i := slices.IndexFunc(all, func(p backupPolicy) bool { return p.Name == v.PathValue("name") }); i >= 0 {
			return all[i], nil
		}
		return backupPolicy{}, cmp.Or[error](err, &console.Error{Code: codeNoPage})
	},
	actions: []action[backupPolicy]{
		{ID: "create", Title: "Backup policy", heading: "New backup policy", Group: schedulesGroup, Notice: policyNotice, gone: true, warns: alwaysWarns[backupPolicy], call: bind(api.SetBackupPolicy, policyBody),
			Fields: append([]field[backupPolicy]{{Name: "policy", Field: "name", Label: "Name", Help: "Lowercase letters, digits and hyphens", Must: true}}, policyFields()...)},
		{ID: "edit", Title: "Backup policy", Group: schedulesGroup, Notice: policyNotice, gone: true, warns: alwaysWarns[backupPolicy], call: bind(api.SetBackupPolicy, policyBody), Fields: policyFields()},
		{ID: "remove", Title: "Remove", Notice: "Its guests follow the next policy that selects them, if any. Existing backups are kept.", Typed: true, gone: true, checked: true, preview: consequences,
			call: bind(api.RemoveBackupPolicy, func(backupPolicy, *formValues) console.BackupOrder { return console.BackupOrder{} })},
	},
}

func alwaysWarns[T any](T) bool { return true }

// guestWith lets a policy use the form of a guest's plan.
func guestWith(p backupPolicy) *console.Guest {
	if p.Name == "" {
		return &console.Guest{}
	}
	return &console.Guest{Backups: &console.Backups{Plan: &p.Plan}}
}

func policyFields() []field[backupPolicy] {
	fields := []field[backupPolicy]{
		{Name: "tag", Label: "Guests with the tag", Help: "Empty: all guests", Now: func(p backupPolicy) string { return p.Tag }},
		{Name: "except_tag", Label: "Except those with the tag", Now: func(p backupPolicy) string { return p.ExceptTag }},
		{Name: "priority", Label: "Priority", Help: "Policies for a tag come first, then the highest priority wins", Now: func(p backupPolicy) string { return fmt.Sprint(p.Priority) }},
	}
	for _, f := range setPlanAction.Fields {
		if f.Name != "host" {
			fields = append(fields, field[backupPolicy]{
				Name: f.Name, Field: f.Field, Label: f.Label, Help: f.Help, Choices: f.Choices, Must: f.Must, Zero: f.Zero, Now: func(p backupPolicy) string { return f.Now(guestWith(p)) },
			})
		}
	}
	return fields
}

func policyBody(p backupPolicy, q *formValues) console.SetBackupPolicyRequest {
	plan := planBody(guestWith(p), q)
	return console.SetBackupPolicyRequest{AllowDeletion: plan.AllowDeletion, BackupPolicy: console.BackupPolicy{
		Name: cmp.Or(p.Name, q.text("policy")), Tag: q.text("tag"), ExceptTag: q.text("except_tag"), Priority: optionalCount(q, "priority"), Plan: plan.BackupPlan,
	}}
}
