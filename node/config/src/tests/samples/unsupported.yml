version: 0.1
log:
  hooks:
    - type: mail
storage:
  oss:
    bucket: b
policy:
  repository:
    classes: [image]
