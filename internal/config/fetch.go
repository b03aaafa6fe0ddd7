package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// fetchValue replaces "env:NAME" and "file:PATH" in the value x of a field of type t.
func fetchValue(x any, t reflect.Type, tag reflect.StructTag) (any, error) {
	isList := t.Kind() == reflect.Slice
	hasSpaces := tag.Get("spaces") != ""
	switch x := x.(type) {
	case string:
		if isList && isReference(x) {
			return fetchList(x, t, tag)
		}
		return fetchText(x, t, tag)
	case []any:
		if emptyWidens(t, tag) && slices.ContainsFunc(x, isBlankItem) {
			return nil, errors.New("has an empty item")
		}
		if isList && !hasSpaces { // otherwise each reference is one item
			return fetchItems(x, t, tag)
		}
	}
	return x, nil
}

// emptyWidens reports whether the empty value of a field turns off a check, or chooses other CAs,
// credentials or login sources. A variable or secret that was not filled in must not do that.
//
// It holds for all lists of tables, such as the certificates and the login sources.
func emptyWidens(t reflect.Type, tag reflect.StructTag) bool {
	isTables := t.Kind() == reflect.Slice && allowed(t.Elem(), "") == "tables"
	return isTables || tag.Get("empty") == "widens"
}

func fetchText(value string, t reflect.Type, tag reflect.StructTag) (string, error) {
	text, err := fetch(value)
	if err != nil {
		return "", err
	}
	if isReference(value) && isBlank(text) && emptyWidens(t, tag) {
		return "", fmt.Errorf("%s is empty; if that is intended, remove this key", value)
	}
	return text, nil
}

// fetchItems replaces each reference among the items of a list by the items that it stands for.
func fetchItems(list []any, t reflect.Type, tag reflect.StructTag) ([]any, error) {
	var all []any
	for _, item := range list {
		reference, _ := item.(string)
		if !isReference(reference) {
			all = append(all, item)
			continue
		}
		items, err := fetchList(reference, t, tag)
		if err != nil {
			return nil, err
		}
		for _, fetched := range items {
			all = append(all, fetched)
		}
	}
	return all, nil
}

func fetchList(reference string, t reflect.Type, tag reflect.StructTag) ([]string, error) {
	text, err := fetch(reference)
	if err != nil {
		return nil, err
	}
	items, err := parseList(text, tag.Get("spaces") != "")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", reference, err)
	}
	if !emptyWidens(t, tag) {
		return items, nil
	}
	if slices.ContainsFunc(items, isBlank) {
		return nil, fmt.Errorf("%s has an empty item", reference)
	}
	if len(items) == 0 && !isEmptyBrackets(text) {
		return nil, fmt.Errorf("%s is empty; if that is intended, write [] there", reference)
	}
	return items, nil
}

// isEmptyBrackets reports whether text is [], apart from white space and comments.
func isEmptyBrackets(text string) bool {
	words := strings.Fields(removeComments(text))
	return strings.Join(words, "") == "[]"
}

func isBlankItem(item any) bool {
	text, isText := item.(string)
	return isText && isBlank(text)
}

func isBlank(text string) bool { return strings.TrimSpace(invisible.Replace(text)) == "" }
