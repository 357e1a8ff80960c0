package status

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/schema"
)

// podsInterval is the polling interval of --watch with a podFilter. The list of a cluster is long.
const podsInterval = 500 * time.Millisecond

// podFlags are the flags of a podFilter.
var podFlags = []string{"all", "namespace", "selector"}

// podFilter selects the pods of status pods.
type podFilter struct {
	all                 bool
	namespace, selector string
}

func (f *podFilter) register(c *cobra.Command) {
	c.Flags().BoolVarP(&f.all, "all", "A", false, "pods: list those of all nodes")
	c.Flags().StringVarP(&f.namespace, "namespace", "n", "", "pods: list only those of this namespace")
	c.Flags().StringVarP(&f.selector, "selector", "l", "", "pods: list only those with these labels, such as app=web,tier!=db")

	// Both calls fail only for an unknown flag.
	_ = c.RegisterFlagCompletionFunc("namespace", completePodValues(func(p api.ClusterPod) []string { return []string{p.Namespace} }))
	_ = c.RegisterFlagCompletionFunc("selector", completePodValues(func(p api.ClusterPod) (labels []string) {
		for key, value := range p.Labels {
			labels = append(labels, key+"="+value)
		}
		return labels
	}))
}

// withoutPodFlags returns the flags that may come from variables. POPLIN_NAMESPACE and POPLIN_ALL
// are set for other commands, and must not change what status shows.
func withoutPodFlags(flags *pflag.FlagSet) *pflag.FlagSet {
	out := pflag.NewFlagSet("status", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(podFlags, f.Name) {
			out.AddFlag(f)
		}
	})
	return out
}

// check returns an error for an invalid selector, or for flags that the part of the status does not have.
func (f podFilter) check(flags *pflag.FlagSet, part string) error {
	if i := slices.IndexFunc(podFlags, flags.Changed); i >= 0 && part != "pods" {
		return fmt.Errorf("--%s applies only to `poplin status pods`", podFlags[i])
	}

	_, err := listing.ParseSelector(f.selector)
	return err
}

// showPods runs status pods with a filter.
func (o statusOptions) showPods(c *cobra.Command, client *api.Client) error {
	read := func() (display.Screen, error) { return o.readLocalPods(c, client) }
	if o.pods.all {
		read = func() (display.Screen, error) { return o.readClusterPods(c, client) }
	}
	if o.watch {
		return o.watchScreens(c, podsInterval, read)
	}

	var checkErr error
	if o.check {
		s, err := o.askSettled(c.Context(), client.Status)
		if err != nil {
			return err
		}
		checkErr = o.checkResult(c, client, s)
	}

	s, err := read()
	if err == nil {
		err = o.show(c, s)
	}
	if err != nil {
		return err
	}
	return checkErr
}

func (o statusOptions) readClusterPods(c *cobra.Command, client *api.Client) (display.Screen, error) {
	log := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
	list, err := client.Pods(c.Context(), api.ListQuery{Namespace: o.pods.namespace, Selector: o.pods.selector})
	log.Stop()
	summary, _ := json.Marshal(list) // it was decoded from JSON

	write := func(w io.Writer) error { return WriteClusterPods(w, list) }
	return o.pods.withNotes(c, display.NewScreen(list, string(summary), write), len(list.Pods), list.Incomplete), err
}

func (o statusOptions) readLocalPods(c *cobra.Command, client *api.Client) (display.Screen, error) {
	s, err := client.Status(c.Context())
	if err != nil {
		return display.Screen{}, err
	}
	incomplete, err := o.pods.apply(c.Context(), client, &s)

	pods, _ := json.Marshal(s.Pods) // they were decoded from JSON
	summary := string(pods)
	if o.output == "json" {
		summary = statusSummary(s)
	}

	write := func(w io.Writer) error { return Write(w, s, "pods", time.Now()) }
	return o.pods.withNotes(c, display.NewScreen(s, summary+fmt.Sprint(incomplete), write), len(s.Pods), incomplete), err
}

// withNotes returns a screen that calls writeNotes first, and has no table without pods.
func (f podFilter) withNotes(c *cobra.Command, s display.Screen, found int, incomplete []string) display.Screen {
	noting := func(write func(io.Writer) error) func(io.Writer) error {
		return func(w io.Writer) error {
			f.writeNotes(c.ErrOrStderr(), found, incomplete)
			return write(w)
		}
	}

	if found == 0 {
		s.Text = func(io.Writer) error { return nil }
	}
	return display.Screen{Summary: s.Summary, JSON: noting(s.JSON), Text: noting(s.Text)}
}

// apply removes the pods that do not match from a status. It returns why others may be missing.
func (f podFilter) apply(ctx context.Context, client *api.Client, s *api.Status) (incomplete []string, _ error) {
	s.Pods = slices.DeleteFunc(s.Pods, func(p api.Pod) bool { return f.namespace != "" && p.Namespace != f.namespace })
	if f.selector == "" || len(s.Pods) == 0 {
		return nil, nil
	}

	// Only the daemon knows the labels.
	list, err := client.Pods(ctx, api.ListQuery{Namespace: f.namespace, Node: s.Node, Selector: f.selector})
	matches := map[schema.Name]bool{}
	for _, p := range list.Pods {
		matches[schema.Name{Namespace: p.Namespace, Name: p.Name}] = true
	}

	s.Pods = slices.DeleteFunc(s.Pods, func(p api.Pod) bool { return !matches[schema.Name{Namespace: p.Namespace, Name: p.Name}] })
	return list.Incomplete, err
}

// writeNotes says that a list may be incomplete, or is empty.
func (f podFilter) writeNotes(w io.Writer, found int, incomplete []string) {
	for _, reason := range incomplete {
		display.Printf(w, "Warning: pods may be missing: %s\n", reason)
	}
	if found > 0 {
		return
	}

	text := "No pods found"
	if f.namespace != "" {
		text += " in namespace " + f.namespace
	}
	if !f.all {
		text += " on this node; --all lists those of all nodes"
	}
	display.Printf(w, "%s.\n", text)
}

func WriteClusterPods(w io.Writer, list api.Pods) error {
	t := display.NewTable(w)
	fmt.Fprintln(t, "POD\tADDRESSES\tREADY\tNODE\tDEFINED IN\tREASON")
	for _, p := range list.Pods {
		origin := p.Origin
		if origin == "" {
			origin = p.Engine
		}
		if p.IsClient && p.Reason == "" {
			p.Reason = "a client; `poplin status pods` on its node has its last handshake"
		}
		display.Printf(t, "%s/%s\t%s\t%t\t%s\t%s\t%s\n",
			p.Namespace, p.Name, display.OrDash(display.JoinText(p.Addresses)), p.Ready, p.Node, display.OrDash(origin), p.Reason)
	}
	return t.Flush()
}

// completePodValues completes a flag with values that the pods of the cluster have.
func completePodValues(valuesOf func(api.ClusterPod) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, typed string) (values []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), cmdutil.CompletionTimeout)
		defer cancel()

		list, _ := cmdutil.CompletionClient(c).Pods(ctx, api.ListQuery{})
		for _, p := range list.Pods {
			for _, value := range valuesOf(p) {
				if strings.HasPrefix(value, typed) && schema.Printable(value) == value {
					values = append(values, value)
				}
			}
		}

		slices.Sort(values)
		return slices.Compact(values), cobra.ShellCompDirectiveNoFileComp
	}
}
