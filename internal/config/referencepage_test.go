package config

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

const referenceHead = `# Settings

This page describes every key of the configuration file. Your own file only needs the keys that you
want to change, as in [config.toml.example](../../config.toml.example). "imapd check-config" reports
all errors in a file. The page is generated from the package "config" by "make reference".

- A name such as "imap.max_per_user" means the key "max_per_user" in the table "[imap]". A table in
  double brackets can appear several times, or be written as a list of inline tables.
- "imapd reload", "systemctl reload imapd" or SIGHUP reloads the file. The command and the log name
  any changed keys that need a restart.
- Durations are strings such as "20ms", "30s", "1h30m" or "7d", and sizes such as "512", "64KiB" or
  "10GiB". Keys whose default is "none" have no limit unless you set one.
- Any value can be read from elsewhere: "env:NAME" is the value of an environment variable, and
  "file:PATH" is the content of a file, without its final newline. For a list, separate the elements
  there by commas, semicolons, spaces or newlines, or write it as in TOML. A word that begins with
  "#" starts a comment. Put elements that contain spaces in quotes.
- A missing variable or file is an error. So is an empty one, for keys whose empty value would turn
  off a check or choose other CAs, credentials or login sources. Their entries say so. To get the
  empty value there, remove the key, or put "[]" into the variable or file of a list.
- Most installations keep the defaults of the keys that are listed under *Tuning*.
`

const (
	appliedByReload  = "A reload applies it."
	appliedByRestart = "Needs a restart."
)

// A setting is a key or a table on the reference page.
type setting struct {
	path    string
	table   string // the path of the table that contains it
	comment string
	tag     reflect.StructTag
	value   reflect.Value // the default
	reloads bool
}

func (s setting) isTable() bool {
	return s.value.Kind() == reflect.Struct || isTableList(s.value.Type())
}

func (s setting) isTuning() bool {
	return s.value.CanInt() && s.tag.Get("decides") == ""
}

func isTableList(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct && t.Elem() != reflect.TypeFor[netip.Prefix]()
}

// settingsIn returns the keys of a table, followed by each of its tables with their settings.
func settingsIn(table setting, comments map[string]string) []setting {
	v := table.value
	if v.Kind() == reflect.Slice {
		v = reflect.New(v.Type().Elem()).Elem()
		setDefaults(v)
	}
	var keys, tables []setting
	for f := range v.Type().Fields() {
		if !hasKey(f) {
			continue
		}
		s := setting{
			path:    join(table.path, f.Tag.Get("toml")),
			table:   table.path,
			comment: comments[v.Type().Name()+"."+f.Name],
			tag:     f.Tag,
			value:   v.FieldByIndex(f.Index),
			reloads: table.reloads || f.Tag.Get("reload") != "",
		}
		if s.isTable() {
			tables = append(tables, s)
			tables = append(tables, settingsIn(s, comments)...)
		} else {
			keys = append(keys, s)
		}
	}
	return append(keys, tables...)
}

// fieldComments returns the comments above the fields of all structs, by "Type.Field".
func fieldComments(t *testing.T) map[string]string {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	comments := make(map[string]string)
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range s.Fields.List {
					if len(f.Names) == 1 {
						comments[spec.Name.Name+"."+f.Names[0].Name] = strings.TrimSpace(f.Doc.Text())
					}
				}
			}
			return false
		})
	}
	return comments
}

// writeReference returns the content of the reference page.
func writeReference(t *testing.T) string {
	root := setting{value: reflect.ValueOf(Default()).Elem()}
	w := referenceWriter{t: t, settings: settingsIn(root, fieldComments(t))}
	w.WriteString(strings.ReplaceAll(referenceHead, `"`, "`"))
	w.index("Tables", root, false)
	for _, s := range w.settings {
		if s.isTable() {
			w.table(s)
		} else {
			w.key(s)
		}
	}
	return w.String()
}

type referenceWriter struct {
	strings.Builder
	t        *testing.T
	settings []setting
}

func (w *referenceWriter) paragraph(text string) {
	w.WriteString("\n" + text + "\n")
}

func (w *referenceWriter) table(s setting) {
	if s.value.Kind() == reflect.Struct {
		w.paragraph("## `[" + s.path + "]`")
		w.description(s)
	} else {
		w.paragraph("## `[[" + s.path + "]]`")
		w.description(s)
		w.facts(s)
	}
	w.index("Main settings", s, false)
	w.index("Tuning", s, true)
}

func (w *referenceWriter) key(s setting) {
	w.paragraph("### `" + s.path + "`")
	w.description(s)
	w.facts(s)
}

// index writes links to either the main settings of a table, or those for tuning.
func (w *referenceWriter) index(title string, table setting, tuning bool) {
	var links []string
	for _, s := range w.settings {
		if s.table == table.path && s.isTuning() == tuning {
			links = append(links, keyLink(s.tag.Get("toml"), s.path))
		}
	}
	if len(links) > 0 {
		w.paragraph("*" + title + ":* " + strings.Join(links, ",\n"))
	}
}

// keyLink links to the heading of a setting. GitHub leaves the dots out of its anchor.
func keyLink(text, path string) string {
	return fmt.Sprintf("[`%s`](#%s)", text, strings.ReplaceAll(path, ".", ""))
}

var (
	codeSpan   = regexp.MustCompile("`[^`]+`")
	manualPath = regexp.MustCompile(`docs/[a-z/-]+\.md(#[a-z0-9-]+)?`)
)

// description writes the comment of a setting, with links to the keys and pages that it names.
func (w *referenceWriter) description(s setting) {
	if !strings.HasSuffix(s.comment, ".") {
		w.t.Errorf("%s needs a comment of its own that ends with a period", s.path)
	}
	text := codeSpan.ReplaceAllStringFunc(s.comment, func(span string) string {
		name := strings.Trim(span, "`")
		for _, other := range w.settings {
			isFullName := other.path == name && other.table != ""
			isNeighbor := other.path == join(s.table, name) && !other.isTable()
			if isFullName || isNeighbor {
				return keyLink(name, other.path)
			}
		}
		return span
	})
	w.paragraph(manualPath.ReplaceAllStringFunc(text, w.pageLink))
}

// pageLink links to a page of the manual by its title.
func (w *referenceWriter) pageLink(target string) string {
	file, _, _ := strings.Cut(target, "#")
	page, err := os.ReadFile(filepath.Join("../..", file))
	if err != nil {
		w.t.Fatal(err)
	}
	heading, _, _ := strings.Cut(string(page), "\n")
	return fmt.Sprintf("[%s](../%s)", strings.TrimPrefix(heading, "# "), strings.TrimPrefix(target, "docs/"))
}

// facts writes the default of a setting, its allowed values, and whether a reload applies it.
func (w *referenceWriter) facts(s setting) {
	var facts []string
	switch {
	case s.tag.Get("required") != "":
		facts = append(facts, "Required.")
	case s.value.Kind() == reflect.Int && s.value.IsZero() && s.tag.Get("min") == "1":
		facts = append(facts, "Optional.") // a file cannot contain the 0 that stands for "not set"
	default:
		facts = append(facts, "Default: `"+inlineTOML(s.value)+"`.")
	}
	if choices := s.tag.Get("oneof"); choices != "" {
		facts = append(facts, "Values: "+codeList(choices)+".")
	}
	if s.tag.Get("max") != "" {
		facts = append(facts, fmt.Sprintf("Range: %s to %s.", s.tag.Get("min"), s.tag.Get("max")))
	}
	if kinds := s.tag.Get("kinds"); kinds != "" {
		facts = append(facts, "Only for "+codeList(kinds)+".")
	}
	if s.tag.Get("empty") != "" {
		facts = append(facts, "An empty `env:` or `file:` is an error.")
	}
	if s.reloads || followsReload(s.tag) {
		facts = append(facts, appliedByReload)
	} else {
		facts = append(facts, appliedByRestart)
	}
	w.paragraph(strings.Join(facts, " "))
}

func codeList(words string) string {
	return "`" + strings.ReplaceAll(words, " ", "`, `") + "`"
}

// inlineTOML formats a value on one line. It leaves out the empty keys of tables.
func inlineTOML(v reflect.Value) string {
	var parts []string
	switch {
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, inlineTOML(v.Index(i)))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[netip.Prefix]():
		for f := range v.Type().Fields() {
			if field := v.FieldByIndex(f.Index); !field.IsZero() {
				parts = append(parts, f.Tag.Get("toml")+" = "+show(field))
			}
		}
		return "{ " + strings.Join(parts, ", ") + " }"
	default:
		return show(v)
	}
}
