// Package jsontext keeps names exact in JSON. A file name can hold any bytes, but a JSON string cannot: encoding/json replaces each byte
// that is not UTF-8 by U+FFFD, so that different names become one.
//
// Such a string is written as a Go string literal instead, quotes included: the bytes a, 0xff become the seven characters "a\xff". To
// keep that unambiguous, a string that already looks like the result is quoted once more. Every other string stays as it is.
package jsontext

import (
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// String returns the form of s that goes into JSON.
func String(s string) string {
	if needsQuotes(s) {
		return strconv.Quote(s)
	}
	return s
}

// needsQuotes reports whether s is not UTF-8, or is the result of quoting such a string any number of times.
func needsQuotes(s string) bool {
	for utf8.ValidString(s) {
		if !strings.HasPrefix(s, `"`) {
			return false
		}
		inner, err := strconv.Unquote(s)
		if err != nil || strconv.Quote(inner) != s {
			return false
		}
		s = inner
	}
	return true
}

// Exact returns a copy of v in which String has been applied to every string that encoding/json can see, map keys included.
// v must have no cycle.
func Exact(v any) any {
	if v == nil {
		return nil
	}
	return exact(reflect.ValueOf(v)).Interface()
}

func exact(v reflect.Value) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	rewrite(out)
	return out
}

// rewrite changes v in place, and copies whatever v refers to before it changes that.
func rewrite(v reflect.Value) {
	if v.Kind() == reflect.Struct { // One that is embedded may have exported fields without being exported itself.
		for i := range v.NumField() {
			rewrite(v.Field(i))
		}
		return
	}
	if !v.CanSet() || v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(String(v.String()))
	case reflect.Pointer:
		v.Set(exact(v.Elem()).Addr())
	case reflect.Interface:
		v.Set(exact(v.Elem()))
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			rewrite(v.Index(i))
		}
	case reflect.Map:
		m := reflect.MakeMap(v.Type())
		for key, value := range v.Seq2() {
			m.SetMapIndex(exact(key), exact(value))
		}
		v.Set(m)
	}
}
