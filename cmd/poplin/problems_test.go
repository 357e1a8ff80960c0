package main

import (
	"go/ast"
	"go/constant"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"github.com/poplin-net/poplin/overlay/record"
)

const recordPackage = "github.com/poplin-net/poplin/overlay/record"

// TestProblemTable compares the declarations in overlay/internal/catalog with the source.
func TestProblemTable(t *testing.T) {
	t.Parallel()

	all, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax, Dir: "../.."}, "./...")
	if err != nil || packages.PrintErrors(all) > 0 {
		t.Fatalf("cannot load the module: %v", err)
	}
	declared := record.ProblemCodes()
	used := findProblemCodes(all)

	t.Run("used codes are declared", func(t *testing.T) {
		for code, place := range used {
			if !slices.Contains(declared, code) {
				t.Errorf("%s: %s is not declared in overlay/internal/catalog", place, code)
			}
		}
	})

	t.Run("declared codes are used", func(t *testing.T) {
		for _, code := range declared {
			if used[code] == "" {
				t.Errorf("no problem has the code %s", code)
			}
		}
	})

	t.Run("the table sets the severity", func(t *testing.T) {
		for _, p := range all {
			if p.PkgPath != recordPackage && p.Name != "manual" { // these only read the declarations
				checkProblemSites(t, p)
			}
		}
	})
}

// findProblemCodes returns a place in the source for each code. The catalog does not count, because its codes are plain strings.
func findProblemCodes(all []*packages.Package) map[record.ProblemCode]string {
	used := map[record.ProblemCode]string{}

	for _, p := range all {
		for expr, value := range p.TypesInfo.Types {
			if code := constantCode(value); code != "" {
				used[code] = p.Fset.Position(expr.Pos()).String()
			}
		}
	}
	return used
}

// constantCode returns the value of a constant of type ProblemCode, or "" for other expressions.
func constantCode(v types.TypeAndValue) record.ProblemCode {
	if v.Value == nil || !isRecordType(v.Type, "ProblemCode") {
		return ""
	}
	return record.ProblemCode(constant.StringVal(v.Value))
}

func isRecordType(t types.Type, name string) bool {
	return t != nil && strings.TrimPrefix(types.Unalias(t).String(), "*") == recordPackage+"."+name
}

// declaredSeverity returns "warning", "critical" or "either".
func declaredSeverity(code record.ProblemCode) string {
	low := record.Problem{Code: code}.WithSeverity()
	high := record.Problem{Code: code, Critical: true}.WithSeverity()
	if low != high {
		return "either"
	}
	return string(low.Severity())
}

// collected matches the packages whose problems reach people only through a collector, which applies the declared severity:
// the list and the ranking in package problems, hostfit.Check, and the exported functions of package report.
var collected = regexp.MustCompile(`/cmd/poplin/internal/(daemon|health/(alerts|monitor|report)|revision/hostfit|subjects)(/|$)`)

// compileCollector applies the declared severity to its argument.
const compileCollector = "(*github.com/poplin-net/poplin/reconciler/compile.builder).report"

// checkProblemSites checks that each problem of a package gets the severity that is declared for its code.
func checkProblemSites(t *testing.T, p *packages.Package) {
	isCollected := collected.MatchString(p.PkgPath)
	getsSeverity := map[ast.Expr]bool{} // a call or a selector is visited before its operands

	for _, file := range p.Syntax {
		for node := range ast.Preorder(file) {
			place := p.Fset.Position(node.Pos())

			switch n := node.(type) {
			case *ast.SelectorExpr:
				getsSeverity[n.X] = n.Sel.Name == "WithSeverity"
			case *ast.CallExpr:
				if f := typeutil.StaticCallee(p.TypesInfo, n); f != nil && f.FullName() == compileCollector {
					getsSeverity[n.Args[0]] = true
				}
			case *ast.CompositeLit:
				if len(n.Elts) > 0 && isRecordType(p.TypesInfo.TypeOf(n), "Problem") {
					if fault := problemLiteralFault(p.TypesInfo, n, isCollected || getsSeverity[n]); fault != "" {
						t.Errorf("%s: the problem %s", place, fault)
					}
				}
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					if s, ok := target.(*ast.SelectorExpr); ok && decidesSeverity(p.TypesInfo.ObjectOf(s.Sel)) {
						t.Errorf("%s: set %s in the literal of the problem", place, s.Sel.Name)
					}
				}
			}
		}
	}
}

// problemLiteralFault says what is wrong with the literal of a problem, or returns "".
func problemLiteralFault(info *types.Info, literal *ast.CompositeLit, getsSeverity bool) string {
	fields := map[string]ast.Expr{}
	for _, element := range literal.Elts {
		if field, ok := element.(*ast.KeyValueExpr); ok {
			fields[types.ExprString(field.Key)] = field.Value
		}
	}
	code := constantCode(info.Types[fields["Code"]])

	switch {
	case fields["Code"] == nil:
		return "has no code"
	case !getsSeverity && (code == "" || declaredSeverity(code) == "critical"):
		return "must call WithSeverity, because it may be critical and passes no collector"
	case fields["Critical"] != nil && (code == "" || declaredSeverity(code) != "either"):
		return "sets Critical, although its declaration does not leave that to it"
	}
	return ""
}

// decidesSeverity reports whether an object is the field Code or Critical of a problem.
func decidesSeverity(o types.Object) bool {
	if o.Pkg().Path() != recordPackage {
		return false
	}

	isHealthCount := o.Type() == types.Typ[types.Int]
	return o.Name() == "Code" || o.Name() == "Critical" && !isHealthCount
}
