# The manual as a site: `mkdocs serve`, or `mkdocs build`. It needs mkdocs-material 9.7.
site_name: Poplin
site_description: The network of Kubernetes nodes for plain Linux hosts, from files in git
site_dir: dist/site
strict: true # a broken link fails the build

# The hooks take the navigation from docs/README.md, and lead links that leave the manual to the source.
hooks: [.ci/site_hooks.py]
extra:
  source_url: !ENV [SOURCE_URL, "https://github.com/poplin-net/poplin/blob/main"]
  generator: false

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # the site loads nothing from other servers
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme)", toggle: {icon: material/brightness-auto, name: Use light colours}}
    - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: material/brightness-7, name: Use dark colours}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: material/brightness-4, name: Follow the system}}
extra_css: [site.css]

plugins:
  - search:
      separator: '[\s\-,:!=\[\]()"`/]+|\.(?!\d)' # also finds the parts of spec.firewall.allow
      fields: {title: {boost: 20.0}} # by default, the beginning of one word in a title outranks all words in a text

markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the anchors of GitHub
