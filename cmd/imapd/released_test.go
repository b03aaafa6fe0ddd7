package main

import (
	"encoding"
	"encoding/json"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/migration"
	"github.com/starling-mail/starling/internal/setup/sizing"
	"github.com/starling-mail/starling/mailbox"
)

// TestReleasedInterface checks that the subcommands, flags and fields of JSON output of the
// released versions still exist, since scripts use them. testdata/released.txt lists them. Each
// release adds its new ones to the list.
func TestReleasedInterface(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	today := commandLine()
	for line := range strings.Lines(string(released)) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(today, line) {
			t.Errorf("missing: %s", line)
		}
	}
}

// commandLine lists all subcommands, their flags with the types of values, and the fields that
// --json prints.
func commandLine() (list []string) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		list = append(list, cmd.CommandPath())
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			list = append(list, cmd.CommandPath()+" --"+f.Name+" "+f.Value.Type())
			if f.Shorthand != "" {
				list = append(list, cmd.CommandPath()+" -"+f.Shorthand+" "+f.Value.Type())
			}
		})
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk((&app{stdout: io.Discard, stderr: io.Discard}).root())
	for name, value := range map[string]any{
		"imapd account where --json":          []accountPlace{},
		"imapd acl groups --json":             []admin.UserGroup{},
		"imapd acl list --json":               []admin.MailboxRights{},
		"imapd auth test --json":              loginTest{},
		"imapd backup list --json":            []mailstore.BackupPoint{},
		"imapd cluster keys list --json":      []admin.ClusterKey{},
		"imapd cluster members --json":        admin.Cluster{},
		"imapd cluster status --json":         admin.Cluster{},
		"imapd events dead list --json":       []admin.DeadEvent{},
		"imapd events groups --json":          []admin.EventGroup{},
		"imapd index status --json":           []admin.IndexReport{},
		"imapd kick --json":                   admin.Ended{},
		"imapd mail search --json":            []admin.MailReport{},
		"imapd migrate --json users":          []migration.Result{},
		"imapd check-store --json":            []storeFault{},
		"imapd quota list --json":             []quotaRecord{},
		"imapd probe --json":                  probeResult{},
		"imapd user app-password list --json": []mailbox.AppPassword{},
		"imapd user logins --json":            []userLogin{},
		"imapd plan --json":                   []sizing.Plan{},
		"imapd upstream list --json":          admin.Servers{},
		"imapd upstream map --json":           admin.UserServer{},
		"imapd user device list --json":       []push.Device{},
		"imapd user list --json":              []userRecord{},
		"imapd who --json":                    whoResult{},
	} {
		for _, field := range jsonFields(reflect.TypeOf(value)) {
			list = append(list, name+" prints "+field)
		}
	}
	return list
}

// jsonFields lists the fields of the JSON form of a type, such as "members.name".
func jsonFields(t reflect.Type) (list []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return nil
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported() && !f.Anonymous:
			continue
		case name == "" && f.Anonymous:
			list = append(list, jsonFields(f.Type)...)
			continue
		case name == "":
			name = f.Name
		}
		list = append(list, name)
		for _, inner := range jsonFields(f.Type) {
			list = append(list, name+"."+inner)
		}
	}
	return list
}
