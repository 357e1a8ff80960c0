package compose

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// ReadFile returns a file as a commit has it. The name is relative to the root of the documents.
type ReadFile func(name string) ([]byte, error)

// Layout has the enabled services of a Project and their mounts, with the names that hosts give the places.
// A variable that only hosts know has its default, or else stays in the name, as ${NAME}.
type Layout struct {
	places.Layout
	// Images has the image of each service, or "".
	Images map[string]string

	// origins has the entry of each mount.
	origins map[places.Mount]origin
	// overlapping has the order of each service that has start-first, and does not say that it shares its data.
	overlapping map[string]origin
}

// origin is the value of a compose file from which something follows.
type origin struct {
	deployer.Value
	// isGuess says that the files of a host may lead to another result.
	isGuess bool
}

// ReadLayout reads the compose files of a Project. The Layout is empty if one of its own files is invalid, which CheckProjects reports.
func ReadLayout(p *schema.Project, read ReadFile) Layout {
	inProject := func(name string) ([]byte, error) { return read(path.Join(p.Path, name)) }

	files := p.Files
	if len(files) == 0 {
		files = deploy.DefaultFiles(func(name string) bool { _, err := inProject(name); return err == nil })
	}

	// Compose sets the name of the project, both for the .env and despite it.
	dir := path.Dir(cmp.Or(files...))
	dotEnv, err := inProject(path.Join(dir, ".env"))
	name := "\nCOMPOSE_PROJECT_NAME=" + p.NameOnHost() + "\n"
	variables := deployer.CommittedVariables(inProject, []byte(name+text.TrimMark(string(dotEnv))+name))

	r := &layoutReader{project: p, model: deployer.Read(inProject, files, variables), mounts: map[string][]sourcedMount{}}
	if err == nil {
		r.dotEnvDir = dir
	}
	if slices.ContainsFunc(r.model.Failures, func(f deployer.Failure) bool { return f.From.Node == nil }) {
		return Layout{}
	}

	r.volumes = mergeVolumes(r.model)
	return r.layout(variables)
}

type layoutReader struct {
	project *schema.Project
	model   *deployer.Model
	volumes map[string]volumeFields
	mounts  map[string][]sourcedMount // the results of mountsOf
	// dotEnvDir has the committed .env, so hosts have no other one there. It is "" if there is none.
	dotEnvDir string
}

func (r *layoutReader) layout(variables *deployer.Variables) Layout {
	l := Layout{Images: map[string]string{}, origins: map[places.Mount]origin{}, overlapping: map[string]origin{}}

	c := newProjectChecker(r.project, nil)
	c.selectProfiles(variables)

	for _, name := range slices.Sorted(maps.Keys(r.model.Services)) {
		definition := r.model.Services[name]

		var enabled origin
		profiles := lists.Map(definition["profiles"], func(v deployer.Value) string { return r.text(v, &enabled) })
		if !c.isEnabled(&service{profiles: profiles}) {
			continue
		}

		l.Services = append(l.Services, name)
		for _, image := range definition["image"] {
			l.Images[name], _ = image.Guess()
		}

		for _, m := range r.mountsOf(name) {
			m.isGuess = m.isGuess || enabled.isGuess
			l.Mounts = append(l.Mounts, m.Mount)
			l.origins[m.Mount] = m.origin
		}
		if order, isFound := r.overlappingOrder(definition); isFound {
			l.overlapping[name] = order
		}
	}
	return l
}

// text interpolates a value, and records in o if a host may get another text.
func (r *layoutReader) text(v deployer.Value, o *origin) string {
	text, isCertain := v.Guess()
	if !isCertain && (v.Dir != r.dotEnvDir || strings.Contains(text, "${")) {
		o.isGuess = true
	}
	return text
}

// overlappingOrder returns the order of a service if that is start-first, and the service lacks places.SharedLabel.
func (r *layoutReader) overlappingOrder(definition deployer.Definition) (order origin, isFound bool) {
	for _, section := range definition["deploy"] {
		config := section.Field("update_config")
		if v := config.Field("order"); !v.Node.IsZero() || replacesEarlier(config) {
			order.Value = v
		}
	}
	if order.Node == nil || order.Node.Tag == "!reset" || r.text(order.Value, &order) != "start-first" {
		return order, false
	}

	label := ""
	for _, v := range definition["labels"] {
		if field := v.Field(places.SharedLabel); !field.Node.IsZero() {
			label = r.text(field, &order)
		} else if strings.HasPrefix(v.Node.Value, places.SharedLabel+"=") {
			_, label, _ = strings.Cut(r.text(v, &order), "=")
		}
	}

	order.isGuess = order.isGuess || len(definition["label_file"]) > 0
	return order, label != "true"
}

// replacesEarlier reports whether a value discards those of earlier files.
func replacesEarlier(v deployer.Value) bool {
	return v.Node.Tag == "!reset" || v.Node.Tag == "!override"
}

// sourcedMount is a mount with its entry. It has no Place if it cannot have data.
type sourcedMount struct {
	places.Mount
	origin
}

// mountsOf returns the mounts of a service, with those of volumes_from.
func (r *layoutReader) mountsOf(service string) (mounts []sourcedMount) {
	if known, isRead := r.mounts[service]; isRead {
		return known
	}
	r.mounts[service] = nil // ends a cycle

	byTarget := map[string]sourcedMount{}
	for _, entry := range r.model.Services[service]["volumes_from"] {
		from := origin{Value: entry}
		other, mode, _ := strings.Cut(r.text(entry, &from), ":")

		for _, m := range r.mountsOf(other) {
			m.ReadOnly = m.ReadOnly || mode == "ro"
			m.origin = origin{Value: entry, isGuess: m.isGuess || from.isGuess}
			byTarget[m.Target] = m
		}
	}

	for _, entry := range r.model.Services[service]["volumes"] {
		m := r.readMount(service, entry)
		byTarget[m.Target] = m
	}

	for _, target := range slices.Sorted(maps.Keys(byTarget)) {
		if m := byTarget[target]; m.Place != "" {
			m.Service = service
			mounts = append(mounts, m)
		}
	}

	r.mounts[service] = mounts
	return mounts
}

// readMount reads an entry in the volumes of a service.
func (r *layoutReader) readMount(service string, entry deployer.Value) sourcedMount {
	o := origin{Value: entry}
	written := splitMount(entry, func(v deployer.Value) string { return r.text(v, &o) })
	target := path.Clean(written.target)
	kind := r.text(entry.Field("type"), &o)

	var m places.Mount
	switch _, isVolume := r.volumes[written.source]; {
	case entry.Node.Kind != yaml.ScalarNode && kind != "bind" && kind != "volume":
	case written.source == "":
		m.Place = places.AnonymousAt(r.project.NameOnHost(), service, target)
	case !isVolume && kind != "volume" && strings.IndexAny(written.source, "./~$") == 0:
		if name := r.hostPath(entry.Dir, written.source); !places.IsSystemPath(name) && !isSocket(name) && !isSocket(target) {
			m.Place = places.Path.Named(name)
		}
	default:
		m = r.readVolume(written.source, &o)
		m.Subpath = r.text(entry.Field("volume").Field("subpath"), &o)
	}

	m.Target = target
	m.ReadOnly = written.readOnly
	return sourcedMount{m, o}
}

// isSocket judges by the name, because only the host has the file.
func isSocket(name string) bool { return path.Ext(name) == ".sock" || path.Ext(name) == ".socket" }

// hostPath returns a path as it is on hosts. dir is relative to the path of the Project, or absolute.
func (r *layoutReader) hostPath(dir, name string) string {
	switch {
	case name == "~" || strings.HasPrefix(name, "~/"):
		return path.Join("/root", name[1:])
	case path.IsAbs(name) || strings.HasPrefix(name, "$"):
		return path.Clean(name)
	case path.IsAbs(dir):
		return path.Join(dir, name)
	}
	return path.Join(deploy.ProjectsDir, r.project.NameOnHost(), dir, name)
}

// readVolume returns a mount of the volume with a key, without a service and a target.
func (r *layoutReader) readVolume(key string, o *origin) places.Mount {
	fields, isDefined := r.volumes[key]
	o.isGuess = o.isGuess || !isDefined

	text := func(field string) string {
		if v, isSet := fields[field]; isSet {
			return r.text(v, o)
		}
		return ""
	}

	if isTrue(text("external")) || text("external.name") != "" {
		name := cmp.Or(text("name"), text("external.name"), key)
		return places.Mount{Place: places.Volume.Named(name), Volume: name, External: true}
	}

	source := places.VolumeSource{
		Name: cmp.Or(text("name"), r.project.NameOnHost()+"_"+key), Driver: text("driver"),
		Options: map[string]string{"type": text("driver_opts.type"), "o": text("driver_opts.o"), "device": text("driver_opts.device")},
	}

	m, hasData := places.MountOf(source)
	switch {
	case !hasData:
		return places.Mount{}
	case m.Place.Kind() == places.Path:
		m.Place = places.Path.Named(r.hostPath(fields["driver_opts.device"].Dir, m.Place.Name()))
	}
	return m
}

// volumeFields has the scalars that define a volume, by paths such as name and driver_opts.device.
type volumeFields map[string]deployer.Value

// mergeVolumes returns the volumes of all files, by their keys.
func mergeVolumes(model *deployer.Model) map[string]volumeFields {
	volumes := map[string]volumeFields{}

	for _, f := range lists.Filter(model.Files, func(f deployer.ModelFile) bool { return !f.IsBase }) {
		for _, document := range f.Documents {
			section := document.Field("volumes")
			if replacesEarlier(section) {
				clear(volumes)
			}

			for key, v := range section.Fields() {
				if volumes[key] == nil || replacesEarlier(v) {
					volumes[key] = volumeFields{}
				}
				volumes[key].merge(v)
			}
		}
	}
	return volumes
}

func (fields volumeFields) merge(volume deployer.Value) {
	for name, v := range volume.Fields() {
		if replacesEarlier(v) {
			maps.DeleteFunc(fields, func(field string, _ deployer.Value) bool { return strings.HasPrefix(field+".", name+".") })
		}

		fields.set(name, v)
		for key, option := range v.Fields() {
			fields.set(name+"."+key, option)
		}
	}
}

func (fields volumeFields) set(name string, v deployer.Value) {
	switch {
	case v.Node.Tag == "!reset":
		delete(fields, name)
	case v.Node.Kind == yaml.ScalarNode && v.Node.ShortTag() != "!!null":
		fields[name] = v
	}
}
