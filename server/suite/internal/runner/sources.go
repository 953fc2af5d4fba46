package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	// baselineHelper is the function through which tests get an old release.
	baselineHelper = "baselineAt"
	// browserHelper is the function through which tests drive a browser.
	browserHelper = "browsertest.Run"
)

var (
	testName = regexp.MustCompile(`^(Test|Fuzz)($|[^a-z])`)
	// measuresMemory matches the text of a test that has "alloc" in its name or asks whether the race detector is on.
	measuresMemory = regexp.MustCompile(`(?i)\Afunc \w*alloc|race(On|Enabled)\b`)
)

// testPackage is a package that has tests.
type testPackage struct {
	path  string // relative to the module's root, which is "."
	tests []test // by file, and in the order of each file
}

// test is a top-level test, a fuzz target, or an example with an output.
type test struct {
	pkg, file, name string

	// measuresMemory says that the race detector would falsify or skip the test.
	measuresMemory bool
	// withoutRace says that a build with the race detector does not have the test.
	withoutRace   bool
	needsBaseline bool
	needsBrowser  bool
}

func (t test) key() string { return t.pkg + " " + t.name }

// lowestTier returns the first tier that installs what the test needs.
func (t test) lowestTier() tier {
	switch {
	case t.needsBrowser:
		return tierFull
	case t.needsBaseline:
		return tierCI
	}
	return tierTest
}

// readPackages reads the tests of the module in root, as a build without the race detector sees them.
func readPackages(root string) ([]testPackage, error) {
	cmd := exec.Command("go", "list", "-find", "-json=Module,Dir,TestGoFiles,XTestGoFiles", "./...")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var all []testPackage
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var listed struct {
			Dir                       string
			Module                    struct{ Dir string }
			TestGoFiles, XTestGoFiles []string
		}
		if err := list.Decode(&listed); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		files := map[string]string{}
		for _, name := range slices.Concat(listed.TestGoFiles, listed.XTestGoFiles) {
			text, err := os.ReadFile(filepath.Join(listed.Dir, name))
			if err != nil {
				return nil, err
			}
			files[name] = string(text)
		}
		path, err := filepath.Rel(listed.Module.Dir, listed.Dir)
		if err != nil {
			return nil, err
		}
		p, err := parsePackage(path, files)
		if err != nil {
			return nil, err
		}
		if len(p.tests) > 0 {
			all = append(all, p)
		}
	}
	return all, nil
}

// parsePackage finds the tests in a package's test files, which are given as texts by name.
func parsePackage(path string, files map[string]string) (testPackage, error) {
	p := testPackage{path: path}
	callers := callGraph{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text := files[name]
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, filepath.Join(path, name), text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return p, err
		}
		withoutRace := strings.HasPrefix(text, "//go:build !race")
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			callers.add(f)
			if isTest(f, file) {
				source := text[set.Position(f.Pos()).Offset:set.Position(f.End()).Offset]
				p.tests = append(p.tests, test{
					pkg: path, file: name, name: f.Name.Name,
					withoutRace: withoutRace, measuresMemory: withoutRace || measuresMemory.MatchString(source),
				})
			}
		}
	}
	needBaseline := callers.reaching(baselineHelper)
	needBrowser := callers.reaching(browserHelper)
	for i := range p.tests {
		t := &p.tests[i]
		namedSo := path == suitePackage && strings.Contains(t.name, "Baseline")
		t.needsBaseline = namedSo || needBaseline[t.name]
		t.needsBrowser = needBrowser[t.name]
	}
	return p, nil
}

// isTest reports whether go test runs a function of a file.
func isTest(f *ast.FuncDecl, file *ast.File) bool {
	name := f.Name.Name
	if f.Recv != nil || name == "TestMain" {
		return false
	}
	if suffix, ok := strings.CutPrefix(name, "Example"); ok {
		return slices.ContainsFunc(doc.Examples(file), func(e *doc.Example) bool {
			return e.Name == suffix && (e.Output != "" || e.EmptyOutput)
		})
	}
	return testName.MatchString(name)
}

// callGraph has the callers of each function, by name. Methods of the same name count as one, which is written ".name".
type callGraph map[string][]string

func (g callGraph) add(f *ast.FuncDecl) {
	caller := f.Name.Name
	if f.Recv != nil {
		caller = "." + caller
	}
	for node := range ast.Preorder(f) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		for _, callee := range calleeNames(call.Fun) {
			g[callee] = append(g[callee], caller)
		}
	}
}

// calleeNames returns what the function of a call may be. Without types, a.F is both a method and a function of the package a.
func calleeNames(fun ast.Expr) []string {
	switch fun := fun.(type) {
	case *ast.Ident:
		return []string{fun.Name}
	case *ast.SelectorExpr:
		method := "." + fun.Sel.Name
		if pkg, ok := fun.X.(*ast.Ident); ok {
			return []string{method, pkg.Name + method}
		}
		return []string{method}
	}
	return nil
}

// reaching returns the functions that call one, directly or not.
func (g callGraph) reaching(callee string) map[string]bool {
	found := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		for _, caller := range g[name] {
			if !found[caller] {
				found[caller] = true
				visit(caller)
			}
		}
	}
	visit(callee)
	return found
}
