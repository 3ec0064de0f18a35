# `make site` builds the manual into site/. A broken link, or a page that docs/contents.md does not list, fails the build.
site_name: Beehive
theme: {name: readthedocs, highlightjs: false, navigation_depth: 2}
extra_css: [site.css]
hooks: [shipping/site_pages.py]
markdown_extensions: [tables, fenced_code, {toc: {permalink: true}}]
not_in_nav: |
  /design/*
  /repository/modules/*
  /*.md
strict: true
validation: {omitted_files: warn, absolute_links: warn, unrecognized_links: warn, anchors: warn}
