name: Feature request
description: A database, a transport, a setting, a page of the documentation
labels: [enhancement]
body:
  - type: textarea
    id: problem
    attributes:
      label: What do you want to do, and what is in the way?
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What would you like to write instead?
      description: Optional: a few lines of code that show the API you would like
