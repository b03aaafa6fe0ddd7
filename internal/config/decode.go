package config

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// Parse reads a TOML document. Missing keys have their default values. Relative paths do not
// change. The error is of type Faults and has all faults of the document. They name it as file.
func Parse(file string, doc []byte) (*Config, error) {
	return parse(file, textfile.Decode(doc), "")
}

// parse does the work of Parse. If folder is not empty, it also makes relative paths absolute,
// beginning from this directory.
func parse(file, text, folder string) (*Config, error) {
	if fault := checkLimits(file, text); fault != nil {
		return nil, Faults{*fault}
	}
	var tree map[string]any
	if err := toml.Unmarshal([]byte(text), &tree); err != nil {
		return nil, Faults{syntaxFault(file, text, err)}
	}
	c := Default()
	d := decoder{file: file, lines: indexLines(text)}
	d.table("", tree, reflect.ValueOf(c).Elem())
	if _, listed := tree["listen"]; !listed && c.Store.Kind == StoreNone {
		c.Listen = slices.DeleteFunc(c.Listen, func(l Listen) bool { return l.Protocol == ProtocolLMTP })
	}
	c.inheritAppendLimit(tree)
	c.raiseMaxMessage(tree)
	c.Server.ShutdownTimeout = cmp.Or(c.Server.ShutdownLimit, c.Server.ShutdownTimeout)
	c.addWitness(tree)
	c.addACME(tree)
	if folder != "" {
		c.resolve(folder)
	}
	d.check(c)
	if len(d.faults) > 0 {
		slices.SortStableFunc(d.faults, func(a, b Fault) int { return a.Line - b.Line })
		return nil, d.faults
	}
	return c, nil
}

func syntaxFault(file, text string, err error) Fault {
	p, ok := err.(toml.ParseError)
	if !ok {
		return Fault{File: file, Problem: err.Error()}
	}
	fault := Fault{File: file, Line: p.Position.Line, Key: p.LastKey, Problem: p.Message}
	if table, first := repeatedTable(text, fault.Line); first > 0 {
		fault.Key = table
		fault.Problem = fmt.Sprintf("this table is repeated: it begins in line %d already. Put all its keys there, "+
			"or write [[ ]] each time if it is a list of tables", first)
	}
	return fault
}

// A decoder fills a Config from a parsed document, and collects the faults.
type decoder struct {
	file   string
	lines  lines
	faults Faults
	// secrets has the texts in the document for the fields with the tag secret, by key.
	secrets map[string]string
}

// faulty reports whether a fault of this key was already found.
func (d *decoder) faulty(key string) bool {
	return slices.ContainsFunc(d.faults, func(f Fault) bool { return f.Key == key })
}

// fault records a fault of a key.
func (d *decoder) fault(key, format string, args ...any) {
	if len(d.faults) == maxFaults {
		return
	}
	problem := fmt.Sprintf(format, args...)
	d.faults = append(d.faults, Fault{File: d.file, Line: d.lineOf(key), Key: key, Problem: problem})
}

// lineOf returns the line of a key. If the document lacks the key, it is the line of the nearest
// table to which the key belongs, or 0.
func (d *decoder) lineOf(key string) int {
	for d.lines[key] == 0 && key != "" {
		key = key[:max(0, strings.LastIndexAny(key, ".["))]
	}
	return d.lines[key]
}

// report records err as the fault of a key, unless it is nil or the key has a fault already.
func (d *decoder) report(key string, err error) {
	if err != nil && !d.faulty(key) {
		d.fault(key, "%v", err)
	}
}

// table sets the fields of the struct v to the values of the TOML table with the key path.
func (d *decoder) table(path string, tree map[string]any, v reflect.Value) {
	fields := fieldsOf(v.Type())
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		if len(d.faults) == maxFaults {
			return
		}
		if d.isRemoved(join(path, name)) {
			continue
		}
		f, ok := fields[name]
		if !ok {
			d.fault(join(path, name), "%s", unknownKey(name, slices.Sorted(maps.Keys(fields))))
			continue
		}
		field := v.FieldByIndex(f.Index)
		d.value(join(path, name), tree[name], field, f.Tag)
		if other := f.Tag.Get("also"); other != "" {
			v.FieldByName(other).Set(field)
		}
	}
}

func fieldsOf(t reflect.Type) map[string]reflect.StructField {
	fields := make(map[string]reflect.StructField)
	for f := range t.Fields() {
		if hasKey(f) {
			fields[f.Tag.Get("toml")] = f
		}
	}
	return fields
}

// value sets the field v, which has the key path, to the value x of the document.
func (d *decoder) value(path string, x any, v reflect.Value, tag reflect.StructTag) {
	if s, ok := x.(string); ok && tag.Get("secret") != "" && d.secrets != nil {
		d.secrets[path] = s
	}
	x, err := fetchValue(x, v.Type(), tag)
	if err != nil {
		d.fault(path, "%v", err)
		return
	}
	err = setScalar(v, x)
	if err == nil {
		d.bounds(path, v, tag)
		if tag.Get("deletes") != "" {
			suspendIfAmbiguous(x, v)
		}
		return
	}
	if err != errNoScalar {
		d.fault(path, "%v; allowed: %s", err, allowed(v.Type(), tag))
		return
	}
	if v.Kind() == reflect.Struct {
		tree, ok := x.(map[string]any)
		if !ok {
			d.fault(path, "must be a table")
			return
		}
		d.table(path, tree, v)
		return
	}
	elements := reflect.ValueOf(x) // a list of tables has another Go type than other lists
	if elements.Kind() != reflect.Slice {
		if what := allowed(v.Type().Elem(), ""); what == "tables" {
			d.fault(path, "must be a list of tables: [[%s]]", path)
		} else {
			d.fault(path, "must be a list in [ ]; each element must be %s", what)
		}
		return
	}
	if elements.Len() == 0 {
		v.SetZero()
		return
	}
	if v.Type().Elem().Kind() == reflect.Struct && elements.Len() > maxTables {
		d.fault(path, "has more than %d elements", maxTables)
		return
	}
	list := reflect.MakeSlice(v.Type(), elements.Len(), elements.Len())
	for i := range elements.Len() {
		if v.Type().Elem().Kind() == reflect.Struct {
			setDefaults(list.Index(i))
		}
		path := path + "[" + strconv.Itoa(i) + "]"
		d.value(path, elements.Index(i).Interface(), list.Index(i), "")
		d.missing(path, list.Index(i))
	}
	v.Set(list)
}

// missing reports the keys of a table that must have one of several values, but are missing.
func (d *decoder) missing(path string, v reflect.Value) {
	if v.Kind() != reflect.Struct {
		return
	}
	for f := range v.Type().Fields() {
		key := join(path, f.Tag.Get("toml"))
		if f.Tag.Get("oneof") != "" && v.FieldByIndex(f.Index).IsZero() && !d.faulty(key) {
			d.fault(key, "is missing; allowed: %s", allowed(f.Type, f.Tag))
		}
	}
}

// whole returns the value of a whole number. The number may be in quotes, as all values from the
// environment and from files are.
func whole(x any) (n int64, ok bool) {
	if s, quoted := x.(string); quoted {
		n, err := strconv.ParseInt(s, 10, 64)
		return n, err == nil
	}
	n, ok = x.(int64)
	return n, ok
}

var errNoScalar = errors.New("a table or list")

// setScalar sets v to the TOML value x, or returns errNoScalar if v is a struct or a list.
func setScalar(v reflect.Value, x any) error {
	s, isText := x.(string)
	switch p := v.Addr().Interface().(type) {
	case *Size:
		if n, ok := x.(int64); ok && n >= 0 {
			*p = Size(n)
			return nil
		}
		if !isText {
			return fmt.Errorf("%v is not a size", x)
		}
		n, err := ParseSize(s)
		*p = n
		return err
	case *Count:
		n, ok := whole(x)
		if s == "none" {
			n, ok = None, true
		}
		*p = Count(n)
		if !ok || n < 0 && s != "none" {
			return fmt.Errorf("%v is not a number", x)
		}
		return nil
	case *time.Duration:
		if !isText {
			return fmt.Errorf("%v is not a duration", x)
		}
		n, err := ParseDuration(s)
		*p = n
		return err
	case encoding.TextUnmarshaler:
		if !isText || p.UnmarshalText([]byte(s)) != nil {
			return fmt.Errorf("%v is invalid", x)
		}
		return nil
	case *string:
		if !isText {
			return fmt.Errorf("%v is not a string in quotes", x)
		}
		*p = s
		return nil
	case *int:
		n, ok := whole(x)
		if !ok {
			return fmt.Errorf("%v is not a whole number", x)
		}
		*p = int(n)
		return nil
	case *bool:
		b, ok := x.(bool)
		if isText {
			v, err := strconv.ParseBool(s)
			b, ok = v, err == nil
		}
		if !ok {
			return fmt.Errorf("%v is neither true nor false", x)
		}
		*p = b
		return nil
	}
	return errNoScalar
}
